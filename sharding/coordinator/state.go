package coordinator

import (
	"github.com/droverhq/drover/internal/cluster/metadata"
	"github.com/droverhq/drover/internal/data/split"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// This file forwards the released API to internal/cluster/metadata. State is no alias, so that the accessors which the
// leader uses stay internal.

// State is what the replicated log has made of the cluster: the same on every server that has applied
// the same entries (I9). It changes by Apply and Restore alone; everything it hands out is a copy.
type State metadata.State

func (s *State) inner() *metadata.State { return (*metadata.State)(s) }

// NewState makes the state before the first entry. off takes rules out of Apply; only mutation tests set it.
func NewState(off Mutations) *State {
	return (*State)(metadata.NewState(metadata.Mutations{
		RecheckApply: off.RecheckApply, Shadow: off.Shadow, AskAll: off.AskAll, Stores: off.Stores,
		OldStores: off.OldStores, LostStores: off.LostStores, StaleSets: off.StaleSets, Inherit: off.Inherit,
		StaleSplits: off.StaleSplits, Fence: off.Fence, ShardLimit: off.ShardLimit, Health: off.Health.Heir,
		Require: off.Rules.Require, StopCopies: off.Rules.StopCopies, Successor: off.Rules.Successor,
		Split: off.Rules.Split, Prefer: off.Rules.Prefer,
	}))
}

// Result says what an entry did.
type Result = metadata.Result

// Codes of Result and Answer that callers branch on.
const (
	CodeStaleTerm    = metadata.CodeStaleTerm
	CodeNoCluster    = metadata.CodeNoCluster
	CodeUnknownType  = metadata.CodeUnknownType
	CodeUnknownNode  = metadata.CodeUnknownNode
	CodeUnknownShard = metadata.CodeUnknownShard
	CodeConflict     = metadata.CodeConflict
	CodeRefused      = metadata.CodeRefused
	CodeNotLeader    = metadata.CodeNotLeader   // the log has no entry of it: ask the leader
	CodeUnavailable  = metadata.CodeUnavailable // the log has no entry of it: raft took none just now
	// CodeUnknownOutcome: an entry was on its way into the log when leadership ended. The next leader may commit it.
	CodeUnknownOutcome = metadata.CodeUnknownOutcome
)

// Backups are the latest outcomes of scheduled backups. Each is zero if there has been none.
type Backups = metadata.Backups

// Colocation describes the rule colocate_with of a type. It is zero if there is none.
type Colocation = metadata.Colocation

// Difference names a part of a strategy in which two of them differ.
type Difference = metadata.Difference

// The parts, in the order in which Differences gives them.
const (
	DiffersInModule Difference = metadata.DiffersInModule
	DiffersInConfig Difference = metadata.DiffersInConfig
	DiffersInLimits Difference = metadata.DiffersInLimits
)

// Filed is the strategy that a node's file names for a type.
type Filed = metadata.Filed

// RejectedFile is a node whose changed strategy file did not take effect.
type RejectedFile = metadata.RejectedFile

// StaleReplicas is an upper bound of the replicas that a forbidden node has on its disk, but not in sync.
type StaleReplicas = metadata.StaleReplicas

// RulesStatus describes the placement rules of a type, and how far its shards follow them.
type RulesStatus = metadata.RulesStatus

// RuleViolation is what a forbidden node still has of a type.
type RuleViolation = metadata.RuleViolation

// TypeShard names a shard of a type.
type TypeShard = metadata.TypeShard

// Explanation says why a shard is where it is.
type Explanation = metadata.Explanation

// StrategyView is a type's strategy as the log has it.
type StrategyView = metadata.StrategyView

// ShadowView is the candidate that runs beside a type's strategy, without effect.
type ShadowView = metadata.ShadowView

// Usage says which nodes have a type in their configuration, as a host or as a proxy.
type Usage = metadata.Usage

// Behind is who keeps a version from being activated.
type Behind = metadata.Behind

// Outlook is what a leader sees of the nodes beyond its log. An entry is judged without it, as by every server alike.
type Outlook = metadata.Outlook

// Apply applies one committed entry. Each is checked again here, against what the state is now and not what the
// proposer saw (I6); an entry whose term is not that of the raft entry carrying it comes from a coordinator
// deposed since, and changes nothing. An index that is not above the last one is ignored, so replays are harmless.
func (s *State) Apply(index, term uint64, e *protocol.Entry) Result {
	return s.inner().Apply(index, term, e)
}

// Backups returns the latest outcomes of scheduled backups.
func (s *State) Backups() Backups { return s.inner().Backups() }

// BackupsOf is Backups for the schedule with some protocol.BackupRecord.Types.
func (s *State) BackupsOf(types string) Backups { return s.inner().BackupsOf(types) }

// LastBackup returns the latest success of any schedule, or zero.
func (s *State) LastBackup() protocol.BackupRecord { return s.inner().LastBackup() }

// BackupNodes returns the members that match the require of every stored type in a backup, coordinators first.
// restricted reports whether any of those types has a require.
func (s *State) BackupNodes(has func(sharding.TypeName) bool) (permitted []sharding.Member, restricted bool) {
	return s.inner().BackupNodes(has)
}

// ReplicasWanted returns how many replicas each shard of a type should have, or 0 if its state is not on the nodes.
func (s *State) ReplicasWanted(name sharding.TypeName) int { return s.inner().ReplicasWanted(name) }

// CheckDrains returns why several distinct nodes cannot drain together. The Code is empty if they can. A DrainNode is
// checked only against the drains that have committed, so a caller that submits several at once calls this first.
func (s *State) CheckDrains(nodes []sharding.NodeID) Result { return s.inner().CheckDrains(nodes) }

// Dropped returns the tombstone of a name, or the zero value. A new type may have the name.
func (s *State) Dropped(name sharding.TypeName) protocol.Drop { return s.inner().Dropped(name) }

// Drops returns all tombstones, sorted by name.
func (s *State) Drops() []protocol.Drop { return s.inner().Drops() }

// MayDrop returns why a type cannot be dropped now. The Code is empty if it can, or if it is dropped already.
func (s *State) MayDrop(q DropType) Result { return s.inner().MayDrop(metadata.DropType(q)) }

// Differences says in what two strategies differ; where each is from (Source) is for people and counts for nothing.
func Differences(a, b protocol.StrategySpec) (out []Difference) { return metadata.Differences(a, b) }

// Drifts says in what a node's file differs from the strategy in force. A file that names no moves_per_pass does not
// differ in it from what an earlier release has made of such a file.
func Drifts(file, inForce protocol.StrategySpec) []Difference { return metadata.Drifts(file, inForce) }

// Filed lists what the registered nodes' files name for a type, by node: of
// each its newest process. A node whose file names none is left out.
func (s *State) Filed(t sharding.TypeName) (out []Filed) { return s.inner().Filed(t) }

// RejectedFiles lists them by node. It omits a file whose strategy has been activated in another way since.
func (s *State) RejectedFiles(t sharding.TypeName) (out []RejectedFile) {
	return s.inner().RejectedFiles(t)
}

// FindingPolicy combines the files of all registered nodes: a type enforces, or allows a finding, if any file says so.
func (s *State) FindingPolicy(t sharding.TypeName) (p protocol.FindingPolicy) {
	return s.inner().FindingPolicy(t)
}

// Held reports whether the cluster holds its effects, alarms, feeds and scheduled backups.
func (s *State) Held() bool { return s.inner().Held() }

// LostAt returns protocol.TypeDelta.LostAt of a type.
func (s *State) LostAt(name sharding.TypeName) uint64 { return s.inner().LostAt(name) }

// MinReplicas returns min_replicas of a type, and the minimum that a new shard gets. The latter is lower until the
// cluster has had that many hosts.
func (s *State) MinReplicas(name sharding.TypeName) (value, ofNewShard int) {
	return s.inner().MinReplicas(name)
}

// LastTerm is the term of the last entry applied.
func (s *State) LastTerm() uint64 { return s.inner().LastTerm() }

// Projections returns the indexes and feeds of a type. The caller must not change them.
func (s *State) Projections(name sharding.TypeName) protocol.Projections {
	return s.inner().Projections(name)
}

// Delta gives what changed in the map since revision from, as of now: a full
// map where from is zero, unknown, or too long ago.
func (s *State) Delta(term uint64, from sharding.Revision) *protocol.ShardMapUpdate {
	return s.inner().Delta(term, from)
}

// Layout says which shard serves each entity of a type. It is nil for an unknown type.
func (s *State) Layout(name sharding.TypeName) *split.Layout { return s.inner().Layout(name) }

// Restoring gives the latest restore of a backup.
func (s *State) Restoring() protocol.Restore { return s.inner().Restoring() }

// Persistence says where the entities of a type keep their state. It is empty if they keep it in memory.
func (s *State) Persistence(name sharding.TypeName) string { return s.inner().Persistence(name) }

// Rules returns the status of a type's rules. It is zero if the type has none.
func (s *State) Rules(name sharding.TypeName) (status RulesStatus) { return s.inner().Rules(name) }

// IsRuleSet reports whether the log has ever had a rule of a type, or an operator has removed it.
func (s *State) IsRuleSet(name sharding.TypeName, rule string) bool {
	return s.inner().IsRuleSet(name, rule)
}

// PlanRule checks a request, and returns the status that the rules would have just after it.
func (s *State) PlanRule(q SetRule) (RulesStatus, Result) { return s.inner().PlanRule(&q.Body) }

// FiledRules calls a function with the region of each node that has a type, which has the rules in its file. The
// function must not change it.
func (s *State) FiledRules(name sharding.TypeName, visit func(sharding.NodeID, *protocol.RegionInfo)) {
	s.inner().FiledRules(name, visit)
}

// Service returns the record of a service type. It is zero if the type's code was never changed.
func (s *State) Service(name sharding.TypeName) protocol.ServiceRecord {
	return s.inner().Service(name)
}

// LeaseVoters returns the processes that grant short leases. The caller must not change them.
func (s *State) LeaseVoters() protocol.LeaseVoters { return s.inner().LeaseVoters() }

// Snapshot gives the state's bytes.
func (s *State) Snapshot() ([]byte, error) { return s.inner().Snapshot() }

// Restore replaces the state by a snapshot's; on an error the state is as before.
func (s *State) Restore(b []byte) error { return s.inner().Restore(b) }

// ClusterID is the cluster's UUID; false before CreateCluster.
func (s *State) ClusterID() (sharding.Incarnation, bool) { return s.inner().ClusterID() }

// Label is the cluster's name for people.
func (s *State) Label() string { return s.inner().Label() }

// Index is the raft index of the last entry applied.
func (s *State) Index() uint64 { return s.inner().Index() }

// Now is the logical time, in ms since 1970.
func (s *State) Now() int64 { return s.inner().Now() }

// Revision is that of the shard map.
func (s *State) Revision() sharding.Revision { return s.inner().Revision() }

// Settings are the cluster-wide times.
func (s *State) Settings() protocol.Settings { return s.inner().Settings() }

// LongestTTL is the longest lease TTL of which a lease may still run, in ms.
func (s *State) LongestTTL() int64 { return s.inner().LongestTTL() }

// Paused says that rebalancing is paused.
func (s *State) Paused() bool { return s.inner().Paused() }

// Servers lists the known raft servers, by UUID.
func (s *State) Servers() []protocol.PutServer { return s.inner().Servers() }

// Types lists the types, sorted.
func (s *State) Types() []sharding.TypeName { return s.inner().Types() }

// Members lists the registered members, sorted.
func (s *State) Members() []protocol.MemberRecord { return s.inner().Members() }

// Member gives one registered member.
func (s *State) Member(m sharding.Member) (protocol.MemberRecord, bool) { return s.inner().Member(m) }

// NumShards is the type's number of shards; false for a type that nobody has registered.
func (s *State) NumShards(t sharding.TypeName) (uint32, bool) { return s.inner().NumShards(t) }

// KeySeparator returns that of a type, or "".
func (s *State) KeySeparator(t sharding.TypeName) string { return s.inner().KeySeparator(t) }

// Shard gives one shard's record; false where there is no such shard.
func (s *State) Shard(t sharding.TypeName, id sharding.ShardID) (protocol.ShardRecord, bool) {
	return s.inner().Shard(t, id)
}

// Shards gives all records of a type, by shard; nil for an unknown type.
func (s *State) Shards(t sharding.TypeName) []protocol.ShardRecord { return s.inner().Shards(t) }

// Explain gives the last decision about a shard; false where there is no such shard.
func (s *State) Explain(t sharding.TypeName, id sharding.ShardID) (Explanation, bool) {
	return s.inner().Explain(t, id)
}

// Strategy gives a type's strategy; false for an unknown type.
func (s *State) Strategy(t sharding.TypeName) (StrategyView, bool) { return s.inner().Strategy(t) }

// Modules lists what the types' strategies may need: those in force, their shadows, and those that
// a rollback or a revert goes back to. Each once, in order. A server that votes has them all.
func (s *State) Modules() [][32]byte { return s.inner().Modules() }

// Pins lists the pinned shards of a type, sorted.
func (s *State) Pins(t sharding.TypeName) []protocol.PinShard { return s.inner().Pins(t) }

// Usage returns the nodes that have a type. known are the nodes in the gossip list, whatever their status.
func (s *State) Usage(name sharding.TypeName, known []sharding.NodeID) (u Usage) {
	return s.inner().Usage(name, known)
}

// StoreNodes returns the nodes that have in-sync replicas of a type, sorted.
func (s *State) StoreNodes(name sharding.TypeName) (nodes []sharding.NodeID) {
	return s.inner().StoreNodes(name)
}

// IsTypeUser reports whether the record of some type names the node.
func (s *State) IsTypeUser(node sharding.NodeID) bool { return s.inner().IsTypeUser(node) }

// Version is the active version.
func (s *State) Version() uint8 { return s.inner().Version() }

// Activated is when the active version was activated, in ms since 1970; 0: it is the first.
func (s *State) Activated() int64 { return s.inner().Activated() }

// WaitsFor says in a sentence why a version can't be activated yet.
func WaitsFor(version uint8, behind []Behind) string { return metadata.WaitsFor(version, behind) }

// Behind decides who holds up a version: who does not read it, or is not there to say so. servers are those in raft's
// configuration, for each of them gets the log.
func (s *State) Behind(version uint8, servers []sharding.Incarnation, seen Outlook) (out []Behind) {
	return s.inner().Behind(version, servers, seen)
}

// Next is the newest version that everybody reads, if it is not active yet; else the one after the active one, if
// anybody reads it; else 0. Who is merely silent has said what it reads.
func (s *State) Next(servers []sharding.Incarnation, seen Outlook) uint8 {
	return s.inner().Next(servers, seen)
}
