package membership

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/sharding"
)

// NoLeaderError explains why there is no leader, as far as this node can tell. The hint depends on how many voters
// gossip lists as up.
func (mon *Monitor) NoLeaderError(ctx context.Context) *problem.Error {
	p := &problem.Error{Kind: problem.Unavailable, Detail: "there is no leader now"}
	voters := mon.voters.Get(ctx).Voters
	up := mon.peers.CountUp(voters)
	other, silent := mon.connectivity.Other(), mon.connectivity.LeaderlessFor(time.Now())
	loss := mon.loss.Load()
	switch {
	case !other.IsZero():
		p.Detail = "this node hears from no leader: " + other.String()
		p.Hint = partitionHint
	case loss != nil:
		p.Detail, p.Hint = loss.Text, loss.Hint
	case mon.dir.Cluster().IsZero():
		p.Detail = "this node is in no cluster: " + mon.WhyNoCluster()
	case len(voters) == 0:
		p.Hint = "no coordinator answers this node: " +
			"see whether those that drover cluster members lists are up, and reach it"
	case 2*up > len(voters) && silent > electionGrace:
		p.Hint = fmt.Sprintf("%d of %d voters are up, and none has led for %s: GET /readyz of each of them (%s), "+
			"and its log, say what is wrong with its disk or its connections",
			up, len(voters), silent.Round(time.Second), mon.namesOf(voters))
	case 2*up > len(voters):
		p.Hint = fmt.Sprintf("%d of %d voters are up, so one is elected within seconds", up, len(voters))
	default:
		p.Hint = fmt.Sprintf("%d of %d voters are up, but a majority is required: %s", up, len(voters),
			mon.missingVotersHint(voters))
	}
	return p
}

// WhyNoCluster explains why this node belongs to no cluster.
func (mon *Monitor) WhyNoCluster() string {
	if loss := mon.loss.Load(); loss != nil {
		return loss.String()
	}
	return cmp.Or(mon.joiner.WaitReason().String(), "no coordinator has added this node to a cluster yet")
}

const leaderQuestions = "is a majority of the voters up? Do they accept this node's connections?"

// WhyNoLeader explains since when, or why, no leader has acknowledged this node.
func (mon *Monitor) WhyNoLeader(a session.Authority, at sharding.Instant) string {
	if other := mon.connectivity.Other(); !other.IsZero() {
		return fmt.Sprintf("%s; %s", other, partitionHint)
	}
	if loss := mon.loss.Load(); loss != nil {
		return loss.String()
	}
	if why, _ := mon.session.Withheld(); why != "" {
		return why
	}
	if a.Heard == 0 {
		return "no coordinator has been heard from yet: " + leaderQuestions
	}
	return fmt.Sprintf("no coordinator has acknowledged this node for %s: %s",
		at.Sub(a.Heard).Round(time.Second), leaderQuestions)
}

// Warnings returns what an operator should know when reading the member list.
func (mon *Monitor) Warnings() []string {
	return slices.Concat(mon.StaleWarning(), mon.unreachable(), mon.mixedVersions())
}

// StaleWarning warns that this node's view may be stale, because no leader has acknowledged it for longer than an
// election takes.
func (mon *Monitor) StaleWarning() []string {
	power, at := mon.session.Authority(), mon.session.Now()
	if power.Leads(at) {
		return nil
	}
	text := mon.WhyNoLeader(power, at)
	if !strings.HasSuffix(text, "?") {
		text += "."
	}
	return []string{text + " This is the node's last known state"}
}

// unreachable warns of members that gossip lists as up but the leader does not hear from.
func (mon *Monitor) unreachable() []string {
	power := mon.session.Authority()
	if !power.Leads(mon.session.Now()) {
		return nil
	}
	return mon.connectivity.Unheard(power.Leader.Node, time.Now())
}

// mixedVersions warns that the nodes hosting shards run different releases, which pauses the built-in strategies.
func (mon *Monitor) mixedVersions() []string {
	versions := mon.Releases()
	if len(versions) < 2 {
		return nil
	}
	var parts []string
	for _, version := range slices.Sorted(maps.Keys(versions)) {
		parts = append(parts, strings.Join(versions[version], ", ")+": "+version)
	}
	return []string{fmt.Sprintf("the nodes run different versions (%s): "+
		"the built-in strategies move nothing until all run one", strings.Join(parts, "; "))}
}

// Releases groups the nodes that are up and host shards by their release.
func (mon *Monitor) Releases() map[string][]string {
	out := map[string][]string{}
	for _, m := range mon.peers.Registered() {
		if len(m.Hosts) > 0 && mon.peers.IsUp(m.Member) {
			out[m.Info.Version] = append(out[m.Info.Version], string(m.Member.Node))
		}
	}
	return out
}

// missingVotersHint says what to do about voters that are not up. One that this process has never seen may be running
// at another address.
func (mon *Monitor) missingVotersHint(voters []sharding.Incarnation) string {
	members := mon.peers.Members()
	unseen := 0
	for _, v := range voters {
		if !slices.ContainsFunc(members, func(m gossip.Member) bool { return m.Server == v }) {
			unseen++
		}
	}
	start := "restart the voters that are down"
	if slices.ContainsFunc(members, func(m gossip.Member) bool {
		return m.Status == gossip.Left && slices.Contains(voters, m.Server)
	}) {
		start += " (" + discardHint + ")"
	}
	if unseen == 0 {
		return start
	}
	where := "at the addresses of gossip.join nor where they were last"
	if len(mon.seeds) == 0 {
		where = "where they were last, nor by gossip.join, which is empty"
	}
	return fmt.Sprintf("%s; %d have not been found since this node's start, neither %s: "+
		"if they run, set gossip.join to where they are now", start, unseen, where)
}

// namesOf lists the nodes of the given Raft servers, as far as gossip knows them.
func (mon *Monitor) namesOf(servers []sharding.Incarnation) string {
	var names []string
	for _, m := range mon.peers.Members() {
		if slices.Contains(servers, m.Server) {
			names = append(names, string(m.Name))
		}
	}
	slices.Sort(names)
	return strings.Join(names, ", ")
}
