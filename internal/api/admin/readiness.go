package admin

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/cluster/control"
	"github.com/droverhq/drover/internal/cluster/membership"
	"github.com/droverhq/drover/internal/cluster/peers"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/replica"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// readinessAPI evaluates the conditions of /readyz.
type readinessAPI struct {
	clusterID func() sharding.Incarnation
	refusal   func() error
	warnings  func() []string
	// refusedKeys describes the changes of node.toml that the cluster has not taken. It may be nil.
	refusedKeys func() []string
	loading     func() string
	services    func() map[sharding.TypeName]error
	session     Session
	stores      map[string]journal.Store
	raft        *control.Server
	monitor     *membership.Monitor
	life        Lifecycle
	replicas    *replica.Store // nil if no type uses the embedded storage engine
	catchUp     *catchUpGate
	vote        *voteGate
	replaced    func()                     // once both gates are open
	health      func() protocol.Conditions // of this node
	restores    *restoreMonitor
}

func newReadinessAPI(c Config, migrations *migrationAPI, restores *restoreMonitor) *readinessAPI {
	gate := &catchUpGate{
		self: c.Self.Node, migrations: migrations.Migrations, log: c.Logger,
		hasMap:     func() bool { return isRegistered(c.Peers, c.Self) },
		recovering: func() int { return c.Replicas.Health().Recovering },
		forbidden:  func() string { return lostToRequire(c.ShardMap, c.Peers.Registered(), c.Self) },
		atMinimum: func() []replication.Place {
			return shardsAtMinimum(c.ShardMap, c.Regions(), c.Peers.Registered())
		},
	}
	gate.open.Store(c.Replicas == nil)
	losses := newReplacement(c)
	replaces, replaced := resumeReplacement(c.ReplacementFile, c.Empty, c.Logger)
	if replaces {
		gate.rebuilding = losses.shardsToRebuild
	}
	vote := &voteGate{
		server: c.Server, open: !replaces || c.Raft == nil, countUp: losses.countPresent,
		voters:  func() ([]sharding.Incarnation, error) { return c.Raft.VoterIDs() },
		servers: func() ([]sharding.Incarnation, error) { return c.Raft.Servers() },
	}
	return &readinessAPI{
		clusterID: c.ClusterID, refusal: c.Refusal, session: c.Session, stores: c.Stores, raft: c.Raft,
		monitor: c.Membership.Monitor, life: c.Life, replicas: c.Replicas, catchUp: gate, warnings: c.Warnings,
		loading: c.Loading, services: c.ServiceErrors, restores: restores, vote: vote, replaced: replaced,
		health: func() protocol.Conditions { return c.Peers.Conditions(c.Self) },
	}
}

// isRegistered reports whether this node's shard map lists a member.
func isRegistered(p *peers.Peers, who sharding.Member) bool {
	return slices.ContainsFunc(p.Registered(), func(m protocol.MemberRecord) bool { return m.Member == who })
}

func (a *readinessAPI) register(s *httpapi.Server) {
	httpapi.Handle(s, spec.Ready, httpapi.Local(a.Ready))
}

// Ready lists the conditions for serving, always the same ones in the same order.
func (a *readinessAPI) Ready() spec.ReadyView {
	power, at := a.session.Authority(), a.session.Now()
	var disk error
	if a.raft != nil {
		disk = a.raft.Fault()
	}
	var health replica.Health
	fault, code := "", reason.None
	if a.replicas != nil {
		health = a.replicas.Health()
		fault, code = faultOf(a.replicas, health)
	}
	behind := a.catchUp.waitsFor()
	conditions := []spec.Condition{
		{Name: spec.Joined, OK: !a.clusterID().IsZero(), Why: a.monitor.WhyNoCluster()},
		{Name: "leader", OK: power.Leads(at) || a.session.Refused(), Why: a.monitor.WhyNoLeader(power, at)},
		{Name: "regions", OK: power.Registered, Why: a.whyUnregistered()},
		{Name: "lease", OK: at < power.LeaseUntil, Why: whyNoLease(power, at)},
		{Name: "disk", OK: disk == nil, Why: fmt.Sprint(disk)},
		{Name: "serving", OK: !a.life.Stopping(), Why: "the node is stopping"},
		{Name: "replicas", OK: behind == "", Why: behind},
		{Name: "storage", OK: !isIOFault(fault, code), Why: "this node cannot store state: " + fault},
	}
	if a.loading != nil {
		if why := a.loading(); why != "" {
			conditions = append(conditions, spec.Condition{Name: "services", Why: why})
		}
	}
	attributed := a.health()
	warnings := slices.Concat(faultWarnings(a.localFaults(), attributed, fault != ""),
		healthWarnings("this node", health), a.restores.warnings())
	if at < power.LeaseUntil {
		if why := a.vote.waitsFor(); why != "" {
			conditions = append(conditions, spec.Condition{Name: "vote", Why: why})
		} else if behind == "" {
			a.replaced()
		}
	}
	for _, c := range attributed {
		if c.Fault.OfNetwork() { // with any other fault, the node still forwards requests to healthy owners
			conditions = append(conditions, spec.Condition{Name: "network", Why: unhealthyPrefix + c.Message})
		}
	}
	if a.warnings != nil {
		warnings = append(warnings, a.warnings()...)
	}
	if a.refusedKeys != nil {
		warnings = append(warnings, a.refusedKeys()...)
	}
	view := spec.ReadyView{Ready: true, Warnings: warnings}
	for _, c := range conditions {
		if c.OK {
			c.Why = ""
		} else {
			view.Ready = false
		}
		view.Conditions = append(view.Conditions, c)
	}
	return view
}

// faultOf says what is wrong with a store's disk, or is empty. Health diagnoses only disks with replicated shards.
func faultOf(store *replica.Store, h replica.Health) (string, reason.Code) {
	if why := store.Refuses(); why != nil && h.Fault == "" {
		return journal.Cause(why), reason.Of(why)
	}
	return h.Fault, h.Reason
}

// isIOFault reports whether a fault is a disk that fails or hangs. A full disk leaves the node ready: the disks of a
// cluster fill up together, and clients must still be able to read and delete.
func isIOFault(fault string, code reason.Code) bool { return fault != "" && code != reason.DiskFull }

// healthWarnings describes what is wrong with the replicas on a node.
func healthWarnings(node string, h replica.Health) (warnings []string) {
	if h.Fault != "" {
		warnings = append(warnings, fmt.Sprintf("%s has a disk fault: %s; its shards move to healthy replicas, if any",
			node, h.Fault))
	}
	if n := len(h.Corrupt); n > 0 {
		warnings = append(warnings, fmt.Sprintf("%s has %s (%s); a replica is rebuilt if its shard has a healthy one",
			node, counted(n, "corrupt replica", "corrupt replicas"), placesText(h.Corrupt)))
	}
	if len(h.Quarantined) > 0 {
		warnings = append(warnings, fmt.Sprintf("%s has replaced a corrupt store; check its disk, and delete %s once "+
			"no shard is under-replicated", node, strings.Join(h.Quarantined, " and ")))
	}
	if len(h.Diverged) > 0 {
		warnings = append(warnings, fmt.Sprintf("%s has set aside writes that the cluster has lost; recover them with "+
			"drover cluster salvage, then remove %s", node, strings.Join(h.Diverged, " and ")))
	}
	if n := len(h.Blocked); n > 0 {
		warnings = append(warnings, fmt.Sprintf("%s rejects writes to %s with fewer in-sync replicas than "+
			"min_replicas (%s)", node, counted(n, "shard", "shards"), placesText(h.Blocked)))
	}
	return warnings
}

// placesText names the first few shards of a list.
func placesText(places []journal.Place) string {
	const most = 3
	var names []string
	for _, p := range places[:min(len(places), most)] {
		names = append(names, fmt.Sprintf("shard %d of %s", p.Shard, p.Type))
	}
	if len(places) > most {
		names = append(names, "…")
	}
	return strings.Join(names, ", ")
}

func (a *readinessAPI) whyUnregistered() string {
	if refused := a.refusal(); refused != nil {
		return refused.Error()
	}
	return "the coordinator has not acknowledged this node's regions yet"
}

func whyNoLease(a session.Authority, at sharding.Instant) string {
	if a.LeaseUntil == 0 {
		return "no coordinator has given this node a lease yet"
	}
	return fmt.Sprintf("this node's lease expired %s ago: its shards are suspended until a coordinator renews it",
		at.Sub(a.LeaseUntil).Round(100*time.Millisecond))
}
