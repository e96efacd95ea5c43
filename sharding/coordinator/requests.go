package coordinator

import (
	"fmt"
	"time"

	"github.com/droverhq/drover/internal/cluster/scheduler"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// requested answers an operator's request: at once where it can't be done or is
// done already, else when its entry has committed.
func (m *Machine) requested(ev Requested) {
	answer := func(r Result) { m.do(Answer{ID: ev.ID, Err: r.Detail, Code: r.Code}) }
	if !m.active {
		answer(refuse(CodeNotLeader, "this server does not lead, or has not caught up yet: ask the leader"))
		return
	}
	if _, create := ev.Request.(CreateCluster); !create && !m.state.created {
		answer(refuse(CodeNoCluster, "the cluster has not been created yet"))
		return
	}
	e, r := m.entryFor(ev.Request)
	if e == nil {
		answer(r)
		return
	}
	m.propose(e, answer)
}

// entryFor turns a request into its entry; without one the Result is the answer, "" being done already.
func (m *Machine) entryFor(req Request) (*protocol.Entry, Result) {
	switch q := req.(type) {
	case CreateCluster:
		return &protocol.Entry{Kind: protocol.KindCreateCluster, CreateCluster: &q.Body}, Result{}
	case Configure:
		return &protocol.Entry{Kind: protocol.KindConfigure, Configure: &protocol.Configure{Settings: q.Settings}},
			Result{}
	case ActivateVersion:
		return m.state.activate(q)
	case ReleaseHold:
		return m.state.releaseHold()
	case RecordAudit:
		return m.state.recordAudit(q)
	case RecordBackup:
		return m.state.recordBackup(q)
	case AdvanceRestore:
		return m.state.advanceRestore(q)
	case Pause:
		return &protocol.Entry{Kind: protocol.KindSetPaused, SetPaused: &protocol.SetPaused{On: q.On}}, Result{}
	case PutServer:
		return &protocol.Entry{Kind: protocol.KindPutServer, PutServer: &q.Body}, Result{}
	case RemoveServer:
		return &protocol.Entry{Kind: protocol.KindRemoveServer, RemoveServer: &q.Body}, Result{}
	case DrainNode:
		n := m.state.newest(q.Node)
		if n == 0 {
			return nil, unknownNode(q.Node)
		}
		if q.Persist && m.state.version < protocol.VersionOfRecovery {
			return nil, refuse(CodeConflict, "a persistent drain needs cluster version %d, and version %d is active: "+
				"run drover cluster upgrade", protocol.VersionOfRecovery, m.state.version)
		}
		if r := m.state.mayDrain(n); q.On && r.Code != "" {
			return nil, r
		}
		return &protocol.Entry{
			Kind:     protocol.KindSetDrain,
			SetDrain: &protocol.SetDrain{Member: m.state.slots[n].member, On: q.On, Persist: q.Persist},
		}, Result{}
	case DrainType:
		return m.drainType(q)
	case SetProjection:
		return m.state.setProjection(q)
	case SetService:
		return m.state.setService(q)
	case Reshard:
		return m.reshard(q)
	case PauseReshard:
		return m.state.pauseReshard(q)
	case DropType:
		return m.state.dropType(q)
	case FinishDrop:
		return m.state.finishDrop(q)
	case ForgetNode:
		return m.forget(q.Node)
	case PinShard:
		if _, r := m.state.shard(q.Type, q.Shard); r.Code != "" {
			return nil, r
		}
		if q.Node != "" { // a pin to a name that is mistyped would hold the shard for nobody
			n := m.state.newest(q.Node)
			if n == 0 {
				return nil, unknownNode(q.Node)
			}
			if !m.state.slots[n].reg.hosts(q.Type) {
				return nil, refuse(CodeRefused, "node %s may not have shards of %s: it hosts none or lacks "+
					"the role", q.Node, q.Type)
			}
			if r := m.state.mayPlaceOn(m.state.typeAt(q.Type), q.Node); r.Code != "" {
				return nil, r
			}
		}
		return &protocol.Entry{
			Kind:     protocol.KindPinShard,
			PinShard: &protocol.PinShard{Type: q.Type, Shard: q.Shard, Node: q.Node},
		}, Result{}
	case SwapStrategy:
		return m.state.swap(q)
	case SetShadow:
		return m.state.setShadow(q)
	case PromoteShadow:
		t, r := m.state.entryType(q.Type)
		if t != nil && !t.strategy.shadow.on() {
			r = noShadow(t)
		}
		if r.Code != "" {
			return nil, r
		}
		return &protocol.Entry{
			Kind: protocol.KindPromote,
			Promote: &protocol.Promote{
				Type:   q.Type,
				Expect: or(q.Expect, t.strategy.seq),
				Shadow: or(q.Shadow, t.strategy.shadow.seq),
			},
		}, Result{}
	case RollBack:
		t, r := m.state.entryType(q.Type)
		if t != nil && t.strategy.previous() < 0 {
			r = noPrevious(t)
		}
		if r.Code != "" {
			return nil, r
		}
		return &protocol.Entry{
			Kind:     protocol.KindRollback,
			Rollback: &protocol.Rollback{Type: q.Type, Expect: or(q.Expect, t.strategy.seq)},
		}, Result{}
	case MoveShard:
		return m.move(q)
	case SetMinReplicas:
		return m.state.setMinReplicas(q)
	case SetRule:
		if t, _, r := m.state.maySetRule(&q.Body); t == nil {
			return nil, r
		}
		return &protocol.Entry{Kind: protocol.KindSetRule, SetRule: &q.Body}, Result{}
	case RecoverShard:
		return m.recover(q)
	}
	return nil, refuse(CodeRefused, "%T is not a request that this build knows", req)
}

func unknownNode(n sharding.NodeID) Result {
	return refuse(CodeUnknownNode, "no node %q is registered", n)
}

func (s *State) shard(name sharding.TypeName, shard sharding.ShardID) (*typeState, Result) {
	t, r := s.entryType(name)
	if t != nil && uint32(shard) >= t.numShards {
		return nil, refuse(CodeUnknownShard, "%s has no shard %d, its shards are 0 to %d", name, shard, t.numShards-1)
	}
	return t, r
}

func (s *State) swap(q SwapStrategy) (*protocol.Entry, Result) {
	t, r := s.entryType(q.Type)
	if t == nil {
		return nil, r
	}
	seq := or(q.Expect, t.strategy.seq)
	if seq == t.strategy.seq && seq != 0 && sameSpec(q.Spec, t.strategy.spec) {
		return nil, Result{} // in force already
	}
	if q.Cause == "" {
		q.Cause = protocol.CauseSwap
	}
	return &protocol.Entry{
		Kind:        protocol.KindSetStrategy,
		SetStrategy: &protocol.SetStrategy{Type: q.Type, Spec: q.Spec, Expect: seq, Cause: q.Cause},
	}, Result{}
}

func or(v *uint64, present uint64) uint64 {
	if v != nil {
		return *v
	}
	return present
}

func (s *State) setShadow(q SetShadow) (*protocol.Entry, Result) {
	t, r := s.entryType(q.Type)
	if t == nil {
		return nil, r
	}
	h := &t.strategy.shadow
	seq := or(q.Shadow, h.seq)
	same := h.spec.Digest == q.Spec.Digest && (!h.on() || sameSpec(q.Spec, h.spec))
	if seq == h.seq && same { // it is so already; what it was compared in goes on
		return nil, Result{}
	}
	return &protocol.Entry{
		Kind: protocol.KindSetShadow,
		SetShadow: &protocol.SetShadow{Type: q.Type, Spec: q.Spec, Expect: or(q.Expect, t.strategy.seq), Shadow: seq,
			Cause: protocol.CauseOperator},
	}, Result{}
}

// move plans one move, or a home where the shard has none.
func (m *Machine) move(q MoveShard) (*protocol.Entry, Result) {
	t, r := m.state.shard(q.Type, q.Shard)
	if t == nil {
		return nil, r
	}
	n := m.state.newest(q.To)
	if n == 0 {
		return nil, unknownNode(q.To)
	}
	to, i := m.state.slots[n].member, uint32(q.Shard)
	d := protocol.Decision{Cause: protocol.CauseOperator}
	switch owner := m.state.slots[t.owner[i]].member; {
	case t.isAlias(i) || t.inSplit(i) && owner != to && !t.isCopying(i) && t.owner[i] != 0:
		return nil, refuse(CodeConflict, "shard %d of %s cannot move until its split is done: see drover cluster "+
			"reshard %[2]s --status", q.Shard, q.Type)
	case owner == to && t.isCopying(i):
		body := &protocol.AbortMove{Type: q.Type, Shard: q.Shard, Task: t.copies[i].Task}
		return &protocol.Entry{Kind: protocol.KindAbortMove, AbortMove: body}, Result{}
	case owner != to && m.state.stuck(t, i, n) != "":
		return nil, refuse(CodeConflict, "the state of shard %d of %s is in data_dir of node %s, %s", q.Shard, q.Type,
			m.state.stores[t.store[i]-1].node, m.state.stuck(t, i, n))
	case m.state.node(t, n).Forbidden:
		return nil, m.state.mayPlaceOn(t, q.To)
	case !m.state.fit(t, to):
		return nil, refuse(CodeRefused, "node %s may not have shards of %s: it hosts none, lacks the role or is "+
			"draining", q.To, q.Type)
	case owner != to && m.run(t).scheduler.Refuses(i, to) != "":
		return nil, refuse(CodeConflict, "node %s is unhealthy (%s): choose another node, or repair this one first",
			q.To, scheduler.Messages(m.state.conditionsAt(n)))
	case owner != to && m.run(t).scheduler.WouldReturn(i, to):
		leading, _ := m.run(t).scheduler.LeadingShard(i)
		return nil, refuse(CodeConflict, "shard %d of %s follows shard %d of %s, and would move back: move that one, "+
			"or pin this one", q.Shard, q.Type, leading, t.rules.ColocateWith)
	case t.state[i] == protocol.Unassigned && m.state.pinnedElsewhere(t, i, to):
		return nil, refuse(CodeConflict, "shard %d of %s is pinned to %s: lift the pin first", q.Shard, q.Type,
			t.pins[i])
	case t.state[i] == protocol.Unassigned:
		return &protocol.Entry{Kind: protocol.KindAssignHomes, AssignHomes: &protocol.AssignHomes{Type: q.Type,
			Decision: d,
			Homes:    []protocol.Home{{Shard: q.Shard, Epoch: t.epoch[i], Owner: to}}}}, Result{}
	case t.busy(i): // from there too: it is about to go elsewhere
		return nil, refuse(CodeConflict, "shard %d of %s is moving already: wait until it is homed", q.Shard, q.Type)
	case owner == to:
		return nil, Result{}
	default:
		mv := protocol.Move{Shard: q.Shard, From: owner, Epoch: t.epoch[i], Target: to}
		if m.state.checkMove(t, mv) != nil {
			return nil, refuse(CodeConflict, "shard %d of %s is pinned to %s: lift the pin first", q.Shard, q.Type,
				t.pins[i])
		}
		return &protocol.Entry{
			Kind:      protocol.KindPlanMoves,
			PlanMoves: &protocol.PlanMoves{Type: q.Type, Decision: d, Moves: []protocol.Move{mv}},
		}, Result{}
	}
}

// stuck says why the state of a shard cannot come to a member; "": it can.
func (s *State) stuck(t *typeState, i, to uint32) string {
	switch {
	case t.storeOf(i) == 0 || s.mayHold(t, i, to):
		return ""
	case !s.hasCopies():
		return fmt.Sprintf("where it stays until version %d of the cluster is active: drover cluster upgrade",
			protocol.VersionOfCopies)
	case t.owner[i] == 0 || s.parts(t.owner[i]):
		return "which has to run for a move: start it again"
	}
	return ""
}

// forget ends a dead node's regions; one that may still hold a lease is refused.
func (m *Machine) forget(node sharding.NodeID) (*protocol.Entry, Result) {
	n := m.state.newest(node)
	if n == 0 {
		return m.forgetUsage(node, m.forgetStore(node)), Result{}
	}
	who := m.state.slots[n].member
	if p := m.peers[who]; p != nil && m.at <= m.lapseOf(p) {
		left := m.lapseOf(p).Sub(m.at).Round(time.Millisecond)
		return nil, refuse(CodeRefused,
			"node %s may still hold its lease, for %s if it is silent now: stop it and try "+
				"again then", node, left)
	}
	m.deregister(who, nil, protocol.CauseLapsed)
	return m.forgetUsage(node, m.forgetStore(node)), Result{}
}
