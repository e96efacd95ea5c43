package coordinator

import (
	"github.com/droverhq/drover/internal/placement/metadata"
)

// NewState makes the state before the first entry. off takes rules out of Apply; only mutation tests set it.
func NewState(off Mutations) *metadata.State {
	return metadata.NewState(metadata.Mutations{
		RecheckApply: off.RecheckApply, Shadow: off.Shadow, AskAll: off.AskAll, Stores: off.Stores,
		OldStores: off.OldStores, LostStores: off.LostStores, StaleSets: off.StaleSets, Inherit: off.Inherit,
		StaleSplits: off.StaleSplits, Fence: off.Fence, ShardLimit: off.ShardLimit, Health: off.Health.Heir,
		Require: off.Rules.Require, StopCopies: off.Rules.StopCopies, Successor: off.Rules.Successor,
		Split: off.Rules.Split, Prefer: off.Rules.Prefer, Names: off.Names,
	})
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
