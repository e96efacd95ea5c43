package metadata

import (
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Result says what an entry did.
type Result struct {
	// Code is "" if the entry took effect, else one of the Code constants, which says why it changed nothing.
	// An entry of many shards takes effect if it changes any.
	Code     string
	Detail   string
	Touched  []TypeShard       // shards whose record changed, in the entry's order
	Members  bool              // registration, drain or health changed
	Strategy sharding.TypeName // type of which another strategy is in force now
	Shadow   sharding.TypeName // type of which the shadow changed, or ended
}

func refuse(code, format string, args ...any) Result {
	return Result{Code: code, Detail: fmt.Sprintf(format, args...)}
}

// Codes of Result and Answer that callers branch on.
const (
	CodeStaleTerm    = "stale_term"
	CodeNoCluster    = "no_cluster"
	CodeUnknownType  = "unknown_type"
	CodeUnknownNode  = "unknown_node"
	CodeUnknownShard = "unknown_shard"
	CodeConflict     = "conflict"
	CodeRefused      = "refused"
	CodeNotLeader    = "not_leader"  // the log has no entry of it: ask the leader
	CodeUnavailable  = "unavailable" // the log has no entry of it: raft took none just now
	// CodeUnknownOutcome: an entry was on its way into the log when leadership ended. The next leader may commit it.
	CodeUnknownOutcome = "unknown_outcome"
)

// Apply applies one committed entry. Each is checked again here, against what the state is now and not what the
// proposer saw (I6); an entry whose term is not that of the raft entry carrying it comes from a coordinator
// deposed since, and changes nothing. An index that is not above the last one is ignored, so replays are harmless.
func (s *State) Apply(index, term uint64, e *protocol.Entry) Result {
	if index <= s.index {
		return refuse(CodeRefused, "entry %d has been applied, the state is at %d", index, s.index)
	}
	s.index, s.term = index, term
	if e.Term != term && !s.off.RecheckApply {
		return refuse(CodeStaleTerm, "%s was proposed in term %d and committed in term %d", e.Kind, e.Term, term)
	}
	if !s.created && e.Kind != protocol.KindCreateCluster {
		return refuse(CodeNoCluster, "%s before the cluster was created", e.Kind)
	}
	if err := e.Kind.Allowed(s.version); err != nil && e.Kind != protocol.KindActivateVersion {
		return refuse(CodeRefused, "%v", err)
	}
	s.now, s.entryTime = max(s.now, e.Now), e.Now
	s.touched = nil
	r := s.apply(e)
	if r.Strategy != "" {
		s.Type(r.Strategy).adoptDefaults()
	}
	s.reviewSplits(r.Members)
	s.assignWaiting(e.Kind)
	for _, t := range s.types { // or a Raft follower would have to index all shards once it leads
		t.currentIndex()
	}
	r.Touched, s.touched, s.entryTime = s.touched, nil, 0
	return r
}

func (s *State) apply(e *protocol.Entry) Result {
	switch e.Kind {
	case protocol.KindCreateCluster:
		return s.applyCreateCluster(e.CreateCluster)
	case protocol.KindConfigure:
		if why := checkSettings(e.Configure.Settings); why != "" {
			return refuse(CodeRefused, "%s", why)
		}
		s.settings = e.Configure.Settings
		return Result{}
	case protocol.KindPutServer:
		return s.applyPutServer(*e.PutServer)
	case protocol.KindRemoveServer:
		s.servers = slices.DeleteFunc(s.servers, func(p protocol.PutServer) bool {
			return p.Server == e.RemoveServer.Server
		})
		return Result{}
	case protocol.KindRegister:
		return s.applyRegister(e.Register)
	case protocol.KindDeregister:
		return s.applyDeregister(e.Deregister)
	case protocol.KindGrantLeases:
		s.longestTTL = max(s.longestTTL, e.GrantLeases.TTL)
		s.recordStoreCounts(e.GrantLeases)
		return Result{}
	case protocol.KindUpdateWorkers:
		return s.applyUpdateWorkers(e.UpdateWorkers)
	case protocol.KindEditNames:
		return applyTo(s, e.EditNames.Type, (*Type).applyEditNames, e.EditNames)
	case protocol.KindSetWorkerSetting:
		return s.applySetWorkerSetting(e.SetWorkerSetting)
	case protocol.KindStoreFigures:
		return storeFigures(s, e.StoreFigures)
	case protocol.KindSettleTTL:
		return s.applySettleTTL(e.SettleTTL)
	case protocol.KindActivateVersion:
		return s.applyActivateVersion(e.ActivateVersion)
	case protocol.KindSetDrain:
		return s.applySetDrain(e.SetDrain)
	case protocol.KindSetTypeDrain:
		return s.applySetTypeDrain(e.SetTypeDrain)
	case protocol.KindSetHealth:
		return s.applySetHealth(e.SetHealth)
	case protocol.KindSetLeaseVoters:
		return s.applySetLeaseVoters(e.SetLeaseVoters)
	case protocol.KindReshard:
		return s.applyReshard(e.Reshard)
	case protocol.KindAdvanceSplits:
		return applyTo(s, e.AdvanceSplits.Type, (*Type).applyAdvanceSplits, e.AdvanceSplits)
	case protocol.KindSetProjection:
		return s.applySetProjection(e.SetProjection, e.Now)
	case protocol.KindSetService:
		return s.applySetService(e.SetService, e.Now)
	case protocol.KindForgetNode:
		return s.applyForgetNode(e.ForgetNode)
	case protocol.KindDropType:
		return s.applyDropType(e.DropType)
	case protocol.KindFinishDrop:
		return s.applyFinishDrop(e.FinishDrop)
	case protocol.KindGiveUpStore:
		return s.applyGiveUpStore(e.GiveUpStore, e.Now)
	case protocol.KindChangeSets:
		return applyTo(s, e.ChangeSets.Type, (*Type).applyChangeSets, e.ChangeSets)
	case protocol.KindAbortMove:
		return applyTo(s, e.AbortMove.Type, (*Type).applyAbortMove, e.AbortMove)
	case protocol.KindPlanStandbys:
		return applyTo(s, e.PlanStandbys.Type, (*Type).applyPlanStandbys, e.PlanStandbys)
	case protocol.KindEvictStore:
		return s.applyEvictStore(e.EvictStore)
	case protocol.KindSetMinReplicas:
		return s.applySetMinReplicas(e.SetMinReplicas)
	case protocol.KindSetRule:
		return s.applySetRule(e.SetRule)
	case protocol.KindSetPaused:
		s.paused = e.SetPaused.On
		return Result{}
	case protocol.KindBeginPass:
		return applyTo(s, e.BeginPass.Type, (*Type).applyBeginPass, e.BeginPass)
	case protocol.KindPlanMoves:
		return applyTo(s, e.PlanMoves.Type, (*Type).applyPlanMoves, e.PlanMoves)
	case protocol.KindAssignHomes:
		return applyTo(s, e.AssignHomes.Type, (*Type).applyAssignHomes, e.AssignHomes)
	case protocol.KindCompleteHandOff:
		return applyTo(s, e.CompleteHandOff.Type, (*Type).applyCompleteHandOff, e.CompleteHandOff)
	case protocol.KindFenceShards:
		return applyTo(s, e.FenceShards.Type, (*Type).applyFence, e.FenceShards)
	case protocol.KindReleaseShards:
		return applyTo(s, e.ReleaseShards.Type, (*Type).applyRelease, e.ReleaseShards)
	case protocol.KindPinShard:
		return applyTo(s, e.PinShard.Type, (*Type).applyPin, e.PinShard)
	case protocol.KindReleaseHandovers:
		return applyTo(s, e.ReleaseHandovers.Type, (*Type).applyReleaseHandovers, e.ReleaseHandovers)
	case protocol.KindSetStrategy:
		return applyTo(s, e.SetStrategy.Type, (*Type).applySetStrategy, e.SetStrategy)
	case protocol.KindStrategyOutcome:
		return applyTo(s, e.StrategyOutcome.Type, (*Type).applyStrategyOutcome, e.StrategyOutcome)
	case protocol.KindSetShadow:
		return applyTo(s, e.SetShadow.Type, (*Type).applySetShadow, e.SetShadow)
	case protocol.KindPromote:
		return applyTo(s, e.Promote.Type, (*Type).applyPromote, e.Promote)
	case protocol.KindReleaseHold:
		return s.applyReleaseHold()
	case protocol.KindAudit:
		return Result{}
	case protocol.KindRecordBackup:
		return s.applyRecordBackup(*e.RecordBackup)
	case protocol.KindRestore:
		return s.applyRestore(e.Restore, e.Now)
	case protocol.KindRollback:
		return applyTo(s, e.Rollback.Type, (*Type).applyRollback, e.Rollback)
	}
	return refuse(CodeRefused, "%s is not known to this build", e.Kind)
}

// applyTo applies the body of an entry to the type that it names.
func applyTo[B any](s *State, name sharding.TypeName, apply func(*Type, B) Result, body B) Result {
	t, r := s.FindType(name)
	if t == nil {
		return r
	}
	return apply(t, body)
}

// mapChanged makes this entry the map's revision.
func (s *State) mapChanged() { s.revision = sharding.Revision{Term: s.term, Index: s.index} }

// touch notes that a shard's record changed.
func (t *Type) touch(i uint32) {
	s := t.cluster
	t.vacate(i)
	if t.state[i] != protocol.Homed {
		delete(t.starting, i)
	}
	t.changedAt[i], t.changed = s.index, s.index
	if len(t.recent) >= int(t.numShards) { // what is older is found by a scan of all shards
		half := len(t.recent) / 2
		t.recentFrom = t.recent[half].index
		t.recent = append(make([]change, 0, t.numShards), t.recent[half+1:]...)
	}
	t.recent = append(t.recent, change{s.index, i})
	t.recount(i)
	t.cancelObsoleteCopies(i)
	s.mapChanged()
	s.touched = append(s.touched, TypeShard{t.name, sharding.ShardID(i)})
}

// One entry can end a member, give up the moves to it, have standbys take over, and vacate numbers. So the key of a
// decision is its entry's index, with one of these bits for the latter three.
const (
	keyAborted = 1 << 63
	keyStandby = 1 << 62
	keyEdited  = 1 << 61
)

// recordDecision keeps why a shard is as it is now. The shards of one entry share the decision; it goes with the last
// of them.
func (t *Type) recordDecision(i uint32, d protocol.Decision, reason string) {
	key := t.cluster.index
	switch d.Cause {
	case protocol.CauseAborted:
		key |= keyAborted
	case protocol.CauseStandby:
		key |= keyStandby
	case protocol.CauseEdited:
		key |= keyEdited
	}
	if old := t.decided[i]; old != key {
		if o := t.decisions[old]; o != nil {
			o.refs--
			if o.refs == 0 {
				delete(t.decisions, old)
			}
		}
		n := t.decisions[key]
		if n == nil {
			d.Reason, d.Verdict = Clip(d.Reason), Clip(d.Verdict)
			n = &sharedDecision{Decision: d}
			t.decisions[key] = n
		}
		n.refs++
		t.decided[i] = key
	}
	reason = Clip(reason)
	if reason == "" {
		delete(t.reasons, i)
	} else {
		t.reasons[i] = reason
	}
}

// LastCause returns that of the last decision about a shard, or "".
func (t *Type) LastCause(i uint32) protocol.Cause {
	if d := t.decisions[t.decided[i]]; d != nil {
		return d.Cause
	}
	return ""
}

// slotFor returns the member's slot, a new one where it has none: the lowest that
// is neither registered nor referred to by a shard.
func (s *State) slotFor(m sharding.Member) uint32 {
	if n, ok := s.lookup[m]; ok {
		return n
	}
	return s.takeSlot(s.usedSlots(), m)
}

// usedSlots has an element for each slot, and one for the next.
func (s *State) usedSlots() []bool {
	used := make([]bool, len(s.slots)+1)
	used[0] = true
	for n := range s.slots {
		used[n] = used[n] || s.slots[n].reg != nil
	}
	for _, t := range s.types {
		if slices.Index(used, false) == len(s.slots) {
			break
		}
		for i := range t.owner {
			used[t.owner[i]], used[t.target[i]], used[t.source[i]] = true, true, true
		}
	}
	return used
}

func (s *State) takeSlot(used []bool, m sharding.Member) uint32 {
	n := slices.Index(used, false)
	if n == len(s.slots) {
		s.slots = append(s.slots, slot{})
	} else {
		delete(s.lookup, s.slots[n].member)
	}
	s.slots[n] = slot{member: m}
	s.lookup[m] = uint32(n)
	return uint32(n)
}
