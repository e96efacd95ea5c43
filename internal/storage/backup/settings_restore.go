package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/cluster/workersettings"
	"github.com/droverhq/drover/internal/datamodel/index/definition"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A restore applies a backup's settings once it has found the types empty, and before it seals a shard. A setting
// replaces only a missing rule or a value from the old files, so a choice that was made for the new cluster stays.
// Only require can refuse a restore, because data cannot be recalled from a forbidden node.

const violationPollInterval = 250 * time.Millisecond

// applied is the leader's reply to callSettings.
type applied struct {
	Skipped []string `cbor:"0,keyasint,omitempty"` // each names a setting and the cause
	// Violation names a forbidden node that still has replicas, or is empty.
	Violation string `cbor:"1,keyasint,omitempty"`
}

// Apply implements Cluster.
func (s *Service) Apply(ctx context.Context, settings []Setting) error {
	body, err := cbor.Marshal(settings)
	if err != nil {
		return err
	}
	deadline := time.Now().Add(patience)
	for {
		var reply applied
		err := s.queryLeader(ctx, callSettings, body, &reply)
		switch {
		case err != nil:
			return err
		case reply.Violation == "":
			for _, why := range reply.Skipped {
				s.log.Warn("a setting of the backup is not restored", "cause", why, "hint", "drover cluster set")
			}
			return nil
		case time.Now().After(deadline):
			return conflict("add nodes that match, or drain that node; then run the same command again",
				"no data was restored, because %s", reply.Violation)
		}
		if err := wait.For(ctx, violationPollInterval); err != nil {
			return err
		}
	}
}

// serveSettings is idempotent: it commits only what differs.
func (s *Service) serveSettings(ctx context.Context, _ transport.Peer, settings []Setting) ([]byte, error) {
	if !s.raft.Leads() || !s.raft.ConfirmLeadership(ctx) {
		return nil, rpc.ErrNotLeader
	}
	var reply applied
	for _, setting := range settings {
		var request coordinator.Request
		var stored bool
		err := rpc.ErrNotLeader // if the server has closed
		s.raft.ViewState(func(state *metadata.State) {
			request, err = setting.request(state, s.lease.Heartbeat)
			stored = state.Persistence(setting.Type) != ""
		})
		if err == nil && request != nil {
			err = s.raft.Commit(ctx, request)
		}
		essential := stored && setting.Key == protocol.RuleRequire
		if errors.Is(err, errOwnValue) || !essential && rpc.HasKind(err, problem.Conflict) {
			reply.Skipped = append(reply.Skipped, setting.Name()+": "+problem.Detail(err))
		} else if err != nil {
			return nil, err
		}
		if essential {
			reply.Violation = cmp.Or(reply.Violation, s.violation(setting.Type))
		}
	}
	return cbor.Marshal(reply)
}

// violation describes a forbidden node with replicas of a type, or returns "". An empty shard may have some already.
func (s *Service) violation(name sharding.TypeName) string {
	text := "the leader is shutting down"
	s.raft.ViewState(func(state *metadata.State) {
		text = ""
		for _, v := range state.Rules(name).Violations {
			if v.Shards+v.Standbys > 0 {
				text = fmt.Sprintf("node %s still has replicas of %s, and does not match its require", v.Node, name)
			}
		}
	})
	return text
}

var errOwnValue = errors.New("this cluster has a value of its own")

// request returns what restores the setting, or nil if nothing has to change.
func (s Setting) request(state *metadata.State, heartbeat time.Duration) (coordinator.Request, error) {
	if _, exists := state.NumShards(s.Type); !exists && s.Key != keyLeaseTTL {
		return nil, conflict("", "this cluster does not have the type")
	}
	present, known := s.valueIn(state)
	s.Value = s.joinedWith(present)
	switch {
	case !known:
		return nil, conflict("", "this release does not know it")
	case present == s.Value:
		return nil, nil
	case s.Key == KeyShards && present == "":
		return nil, conflict("", "the type has entities or names in this cluster")
	case present != "" && !s.replaces(state, present):
		return nil, errOwnValue
	case s.isOfWorkers():
		return s.workerRequest()
	case s.isProjection():
		if _, err := definition.Parse(s.Key, s.Value); err != nil && s.Value != "" {
			return nil, conflict("", "%v", err)
		}
		return coordinator.SetProjection{Body: protocol.SetProjection{Type: s.Type, Key: s.Key, Spec: s.Value}}, nil
	case s.Key == keyLeaseTTL:
		ttl, err := time.ParseDuration(s.Value)
		if err != nil || ttl <= heartbeat {
			return nil, conflict("", "%.20q is not longer than raft.heartbeat_timeout", s.Value)
		}
		return coordinator.Configure{Settings: protocol.Settings{LeaseTTL: ttl.Milliseconds()}}, nil
	case s.Key == KeyShards:
		shards, err := strconv.ParseUint(s.Value, 10, 32)
		if err != nil || shards == 0 {
			return nil, conflict("", "%.20q is not a number of shards", s.Value)
		}
		return coordinator.Reshard{Type: s.Type, Shards: uint32(shards)}, nil
	case s.Key == keyMinReplicas:
		value, _ := strconv.ParseUint(s.Value, 10, 8) // the coordinator checks the range
		return coordinator.SetMinReplicas{Type: s.Type, Min: uint8(value)}, s.checkMinimum(state, int(value))
	case s.Key == protocol.RuleRequire && s.Value != "":
		return s.rule(s.Type, true), s.checkHosts(state)
	}
	return s.rule(s.Type, false), nil
}

// joinedWith returns the value to restore in place of the present one. Without the old files, either require may be
// the newer one, so data must satisfy both.
func (s Setting) joinedWith(present string) string {
	own, errOwn := selector.ParseRequire(present)
	old, errOld := selector.ParseRequire(s.Value)
	if !s.FilesUnknown || s.Key != protocol.RuleRequire || errOwn != nil || errOld != nil {
		return s.Value
	}
	return own.And(old).String()
}

// replaces reports whether a cluster's present value yields to the setting.
func (s Setting) replaces(state *metadata.State, present string) bool {
	replacesFile := s.FilesUnknown && slices.Contains(s.filedValues(state), present)
	return slices.Contains(s.Replaces, present) || replacesFile || s.raisesDefault(state)
}

// filedValues returns the value of a type's setting in each node's file.
func (s Setting) filedValues(state *metadata.State) (values []string) {
	state.FiledRules(s.Type, func(_ sharding.NodeID, g *protocol.RegionInfo) {
		var filed string
		switch {
		case s.isProjection():
			filed = state.Projections(s.Type).Find(s.Key).Filed
		case s.isOfWorkers() && g.Workers != nil:
			filed = workersettings.Values(g.Workers)[s.Key]
		case s.Key == KeyShards:
			filed = strconv.Itoa(int(g.NumShards))
		case s.Key == keyMinReplicas:
			filed = strconv.Itoa(state.Type(s.Type).FiledMinReplicas(g))
		default:
			filed = ruleText(s.Key, g.Require, g.Prefer, g.ColocateWith)
		}
		values = append(values, filed)
	})
	return values
}

// raisesDefault reports whether the setting is a min_replicas above the default that a cluster has. That default is no
// choice, and the same file may have meant another value in the old cluster.
func (s Setting) raisesDefault(state *metadata.State) (raises bool) {
	if s.Key != keyMinReplicas {
		return false
	}
	value, _ := strconv.Atoi(s.Value)
	present, _ := state.MinReplicas(s.Type)
	isDefault := present == int(state.Type(s.Type).DefaultMinReplicas())
	state.FiledRules(s.Type, func(_ sharding.NodeID, g *protocol.RegionInfo) {
		raises = raises || g.DefaultMinReplicas && isDefault && value > present
	})
	return raises
}

// valueIn returns the value that the setting has in a cluster.
func (s Setting) valueIn(state *metadata.State) (value string, known bool) {
	if s.isOfWorkers() {
		return s.workerValueIn(state)
	}
	switch s.Key {
	case keyLeaseTTL:
		return leaseTTL(state).String(), true
	case KeyShards:
		return workerShards(state, s.Type), true
	case keyMinReplicas:
		value, _ := state.MinReplicas(s.Type)
		return strconv.Itoa(value), true
	case protocol.RuleRequire, protocol.RulePrefer, protocol.RuleColocate:
		status := state.Rules(s.Type)
		if s.Inherited {
			return cmp.Or(status.Require, status.InheritedRequire), true
		}
		return ruleOf(status, s.Key), true
	}
	return state.Projections(s.Type).Find(s.Key).Spec, s.isProjection()
}

func (s Setting) isProjection() bool {
	kind, _, _ := strings.Cut(s.Key, ".")
	return kind == definition.Indexes || kind == definition.Feeds
}

func (s Setting) rule(of sharding.TypeName, force bool) coordinator.SetRule {
	body := protocol.SetRule{Type: of, Rule: s.Key, Force: force}
	if s.Value != "" {
		body.Selectors = strings.Split(s.Value, preferSeparator)
	}
	return coordinator.SetRule{Body: body}
}

// checkMinimum refuses to raise min_replicas above the hosts that require permits, which would block the restore.
func (s Setting) checkMinimum(state *metadata.State, value int) error {
	status := state.Rules(s.Type)
	present, _ := state.MinReplicas(s.Type)
	if cmp.Or(status.Require, status.InheritedRequire) != "" && value > max(present, len(status.Hosts)) {
		return conflict("", "it is %d, and require permits only %d of the hosts", value, len(status.Hosts))
	}
	return nil
}

// checkHosts refuses a require under which its type, or a follower that inherits it, could take no writes. Unlike
// drover cluster set, it accepts fewer hosts than replicas, because a restore may go into a smaller cluster.
func (s Setting) checkHosts(state *metadata.State) error {
	if t := state.Type(s.Type); t != nil && t.HasWorkers() { // they start after the restore
		return nil
	}
	for _, name := range state.Types() {
		if r := state.Rules(name); name != s.Type && (r.Colocation.Leading != s.Type || r.Require != "") {
			continue
		}
		status, result := state.PlanRule(new(s.rule(name, true).Body))
		why := result.Detail
		if _, needed := state.MinReplicas(name); why == "" && len(status.Hosts) < needed {
			why = fmt.Sprintf("%d of the hosts of %s match it, and writes need %d", len(status.Hosts), name, needed)
		}
		if why != "" {
			return conflict(fmt.Sprintf("add nodes that match, lower min_replicas, or first set another rule: "+
				"drover cluster set --force type.%s.require name permits every node", name),
				"the backup has %s = %q, but %s", s.Name(), s.Value, why)
		}
	}
	return nil
}
