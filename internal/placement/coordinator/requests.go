package coordinator

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// requested answers an operator's request: at once where it can't be done or is
// done already, else when its entry has committed.
func (m *Machine) requested(ev Requested) {
	answer := func(r Result) { m.do(Answer{ID: ev.ID, Err: r.Detail, Code: r.Code}) }
	if _, whole := ev.Request.(UpgradeWhole); whole {
		m.upgradeWhole(answer)
		return
	}
	if !m.active {
		answer(refuse(CodeNotLeader, "this server does not lead, or has not caught up yet: ask the leader"))
		return
	}
	if _, create := ev.Request.(CreateCluster); !create && !m.state.Created() {
		answer(refuse(CodeNoCluster, "the cluster has not been created yet"))
		return
	}
	if edit, is := ev.Request.(EditNames); is {
		m.editRequested(ev.ID, edit)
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
		return activationEntry(m.state, q)
	case ReleaseHold:
		return releaseHoldEntry(m.state)
	case RecordAudit:
		return auditEntry(q)
	case RecordBackup:
		return backupEntry(q)
	case AdvanceRestore:
		if r := m.checkRestore(&q.Body); r.Code != "" {
			return nil, r
		}
		return &protocol.Entry{Kind: protocol.KindRestore, Restore: &q.Body}, Result{}
	case Pause:
		return &protocol.Entry{Kind: protocol.KindSetPaused, SetPaused: &protocol.SetPaused{On: q.On}}, Result{}
	case PutServer:
		return &protocol.Entry{Kind: protocol.KindPutServer, PutServer: &q.Body}, Result{}
	case RemoveServer:
		return &protocol.Entry{Kind: protocol.KindRemoveServer, RemoveServer: &q.Body}, Result{}
	case DrainNode:
		n := m.state.Newest(q.Node)
		if n == 0 {
			return nil, unknownNode(q.Node)
		}
		if r := m.state.CheckDrain(n); q.On && r.Code != "" {
			return nil, r
		}
		return &protocol.Entry{
			Kind:     protocol.KindSetDrain,
			SetDrain: &protocol.SetDrain{Member: m.state.MemberAt(n), On: q.On, Persist: q.Persist},
		}, Result{}
	case DrainType:
		return m.drainType(q)
	case SetProjection:
		return projectionEntry(m.state, q)
	case SetService:
		return serviceEntry(m.state, q)
	case Reshard:
		return m.reshard(q)
	case PauseReshard:
		return pauseReshardEntry(m.state, q)
	case DropType:
		return dropEntry(m.state, q)
	case FinishDrop:
		return finishDropEntry(m.state, q)
	case ForgetNode:
		return m.forget(q.Node)
	case PinShard:
		return m.pin(q)
	case SwapStrategy:
		return swapEntry(m.state, q)
	case SetShadow:
		return shadowEntry(m.state, q)
	case PromoteShadow:
		t, r := m.state.FindType(q.Type)
		if t != nil && !t.Shadow().On() {
			r = metadata.NoShadow(t)
		}
		if r.Code != "" {
			return nil, r
		}
		return &protocol.Entry{
			Kind: protocol.KindPromote,
			Promote: &protocol.Promote{
				Type:   q.Type,
				Expect: or(q.Expect, t.StrategySeq()),
				Shadow: or(q.Shadow, t.Shadow().Seq),
			},
		}, Result{}
	case RollBack:
		t, r := m.state.FindType(q.Type)
		if t != nil && !t.CanRollBack() {
			r = metadata.NoPrevious(t)
		}
		if r.Code != "" {
			return nil, r
		}
		return &protocol.Entry{
			Kind:     protocol.KindRollback,
			Rollback: &protocol.Rollback{Type: q.Type, Expect: or(q.Expect, t.StrategySeq())},
		}, Result{}
	case MoveShard:
		return m.move(q)
	case SetMinReplicas:
		return minReplicasEntry(m.state, q)
	case SetRule:
		if t, _, r := m.state.CheckRule(&q.Body); t == nil {
			return nil, r
		}
		return &protocol.Entry{Kind: protocol.KindSetRule, SetRule: &q.Body}, Result{}
	case SetWorkerSetting:
		return workerSettingEntry(m.state, q)
	case RestoreFigures:
		return q.entry(), Result{}
	case RecoverShard:
		return m.recover(q)
	}
	return nil, refuse(CodeRefused, "%T is not a request that this build knows", req)
}

func unknownNode(n sharding.NodeID) Result {
	return refuse(CodeUnknownNode, "no node %q is registered", n)
}

// findOwner returns the slot of the worker with a name if t is a worker type, and otherwise that of the node.
func findOwner(t *metadata.Type, name sharding.NodeID) (uint32, Result) {
	n := t.Newest(name)
	switch {
	case n != 0:
		return n, Result{}
	case t.HasWorkers():
		return 0, refuse(CodeUnknownNode, "type %s has no worker %q: drover cluster workers %[1]s lists them", t.Name(),
			name)
	}
	return 0, unknownNode(name)
}

func findShard(s *metadata.State, name sharding.TypeName, shard sharding.ShardID) (*metadata.Type, Result) {
	t, r := s.FindType(name)
	if t != nil && uint32(shard) >= t.NumShards() {
		return nil, refuse(CodeUnknownShard, "%s has no shard %d, its shards are 0 to %d", name, shard, t.NumShards()-1)
	}
	return t, r
}

func (m *Machine) pin(q PinShard) (*protocol.Entry, Result) {
	t, i, r := findNamed(m.state, q.Type, q.Shard, q.Name)
	if t == nil {
		return nil, r
	}
	if q.Node != "" && !q.Restored { // a pin to a name that is mistyped would hold the shard for nobody
		n, r := findOwner(t, q.Node)
		if n == 0 {
			return nil, r
		}
		if !m.state.Registration(n).Hosts(q.Type) {
			return nil, refuse(CodeRefused, "node %s may not have shards of %s: it hosts none or lacks the role",
				q.Node, q.Type)
		}
		if r := m.checkConstraints(t, i, n); r.Code != "" {
			return nil, r
		}
	}
	body := &protocol.PinShard{Type: q.Type, Shard: sharding.ShardID(i), Node: q.Node, Name: q.Name}
	return &protocol.Entry{Kind: protocol.KindPinShard, PinShard: body}, Result{}
}

// move plans one move, or a home where the shard has none.
func (m *Machine) move(q MoveShard) (*protocol.Entry, Result) {
	t, i, r := findNamed(m.state, q.Type, q.Shard, q.Name)
	if t == nil {
		return nil, r
	}
	q.Shard = sharding.ShardID(i)
	n, r := findOwner(t, q.To)
	if n == 0 {
		return nil, r
	}
	to := m.state.MemberAt(n)
	d := protocol.Decision{Cause: protocol.CauseOperator}
	refusal := m.checkConstraints(t, i, n)
	switch owner := m.state.MemberAt(t.Owner(i)); {
	case t.IsAlias(i) || t.InSplit(i) && owner != to && !t.IsCopying(i) && t.Owner(i) != 0:
		return nil, refuse(CodeConflict, "shard %d of %s cannot move until its split is done: see drover cluster "+
			"reshard %[2]s --status", q.Shard, q.Type)
	case owner == to && t.IsCopying(i):
		body := &protocol.AbortMove{Type: q.Type, Shard: q.Shard}
		if c := t.Copies(i); c != nil { // a worker's shard has none
			body.Task = c.Task
		}
		return &protocol.Entry{Kind: protocol.KindAbortMove, AbortMove: body}, Result{}
	case !t.Wanted(i):
		return nil, refuse(CodeConflict, "shard %s of %s is paused: resume it first", t.Label(i), q.Type)
	case owner != to && copyObstacle(m.state, t, i, n) != "":
		return nil, refuse(CodeConflict, "the state of shard %d of %s is in data_dir of node %s, %s", q.Shard, q.Type,
			m.state.Store(t.StoreOf(i)).Node, copyObstacle(m.state, t, i, n))
	case refusal.Code != "" && (owner != to || t.Node(n).Forbidden):
		return nil, refusal
	case !t.Eligible(to) && t.HasWorkers():
		return nil, refuse(CodeRefused, "worker %s is draining or ending: see drover cluster workers %s", q.To, q.Type)
	case !t.Eligible(to):
		return nil, refuse(CodeRefused, "node %s may not have shards of %s: it hosts none, lacks the role or is "+
			"draining", q.To, q.Type)
	case owner != to && m.run(t).scheduler.Refuses(i, to) != "":
		return nil, refuse(CodeConflict, "%s %s is unhealthy (%s): choose another %[1]s, or repair this one first",
			t.OwnerNoun(), q.To, scheduler.Messages(m.state.ConditionsAt(n)))
	case owner != to && m.run(t).scheduler.WouldReturn(i, to):
		leading, _ := m.run(t).scheduler.LeadingShard(i)
		return nil, refuse(CodeConflict, "shard %d of %s follows shard %d of %s, and would move back: move that one, "+
			"or pin this one", q.Shard, q.Type, leading, t.ColocateWith())
	case t.State(i) == protocol.Unassigned && t.PinnedElsewhere(i, to):
		return nil, refuse(CodeConflict, "shard %s of %s is pinned to %s: lift the pin first", t.Label(i), q.Type,
			t.RequestedPin(i))
	case t.State(i) == protocol.Unassigned:
		return &protocol.Entry{Kind: protocol.KindAssignHomes, AssignHomes: &protocol.AssignHomes{Type: q.Type,
			Decision: d,
			Homes:    []protocol.Home{{Shard: q.Shard, Epoch: t.Epoch(i), Owner: to}}}}, Result{}
	case t.Busy(i): // from there too: it is about to go elsewhere
		return nil, refuse(CodeConflict, "shard %s of %s is moving already: wait until that has ended", t.Label(i),
			q.Type)
	case owner == to:
		return nil, Result{}
	default:
		mv := protocol.Move{Shard: q.Shard, From: owner, Epoch: t.Epoch(i), Target: to}
		if t.CheckMove(mv) != nil {
			return nil, refuse(CodeConflict, "shard %s of %s is pinned to %s: lift the pin first", t.Label(i), q.Type,
				t.RequestedPin(i))
		}
		return &protocol.Entry{
			Kind:      protocol.KindPlanMoves,
			PlanMoves: &protocol.PlanMoves{Type: q.Type, Decision: d, Moves: []protocol.Move{mv}},
		}, Result{}
	}
}

// copyObstacle says why the state of a shard cannot come to a member; "": it can.
func copyObstacle(s *metadata.State, t *metadata.Type, i, to uint32) string {
	switch {
	case t.StoreOf(i) == 0 || t.MayHold(i, to):
		return ""
	case t.Owner(i) == 0 || s.Departing(t.Owner(i)):
		return "which has to run for a move: start it again"
	}
	return ""
}

// forget ends a dead node's regions; one that may still hold a lease is refused.
func (m *Machine) forget(node sharding.NodeID) (*protocol.Entry, Result) {
	n := m.state.Newest(node)
	if n == 0 {
		return m.forgetUsage(node, m.forgetStore(node)), Result{}
	}
	who := m.state.MemberAt(n)
	if p := m.peers[who]; p != nil && m.at <= m.leases.Expiry(who, m.ttl()) {
		left := m.leases.Expiry(who, m.ttl()).Sub(m.at).Round(time.Millisecond)
		return nil, refuse(CodeRefused,
			"node %s may still hold its lease, for %s if it is silent now: stop it and try "+
				"again then", node, left)
	}
	m.deregister(who, nil, protocol.CauseLapsed)
	return m.forgetUsage(node, m.forgetStore(node)), Result{}
}

// drainType turns a request into its entry; without one the Result is the answer.
func (m *Machine) drainType(q DrainType) (*protocol.Entry, Result) {
	n, missing := m.state.Newest(q.Node), unknownNode(q.Node)
	if t := m.state.Type(q.Type); t != nil {
		n, missing = findOwner(t, q.Node)
	}
	if n == 0 {
		return nil, missing
	}
	body := &protocol.SetTypeDrain{Member: m.state.MemberAt(n), Type: q.Type, On: q.On}
	if r := m.state.CheckTypeDrain(body); r.Code != "" {
		return nil, r
	}
	// Only the leader knows the reports, so this is not checked again at apply.
	t := m.state.Type(q.Type)
	if r := checkUndrain(t, n); t.HasWorkers() && !q.On && r.Code != "" {
		return nil, r
	}
	hasRoom := func(who sharding.Member) bool { return who.Node != q.Node && t.Eligible(who) && !m.refuses(who) }
	if q.On && t.HasReplicas() && len(m.refusing) > 0 && !slices.ContainsFunc(m.living(), hasRoom) {
		return nil, refuse(CodeConflict, "every other node that hosts %s has a full or faulty disk: add a node first, "+
			"or see drover cluster replication", q.Type)
	}
	return &protocol.Entry{Kind: protocol.KindSetTypeDrain, SetTypeDrain: body}, Result{}
}

// forgetUsage returns the entry that ends a ForgetNode request. evict may be nil.
func (m *Machine) forgetUsage(node sharding.NodeID, evict *protocol.Entry) *protocol.Entry {
	if !m.state.IsTypeUser(node) && !slices.Contains(m.state.PersistentDrains(), node) {
		return evict
	}
	if evict != nil {
		m.propose(evict, func(Result) {})
	}
	return &protocol.Entry{Kind: protocol.KindForgetNode, ForgetNode: &protocol.ForgetNode{Node: node}}
}
