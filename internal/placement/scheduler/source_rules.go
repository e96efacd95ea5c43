package scheduler

import (
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Cause identifies the source of a move. A lower one has priority, among those that Drive runs.
type Cause uint8

// The causes.
const (
	StandbyBalance   Cause = iota // the standbys are uneven
	StandbyRepair                 // a standby is missing, or on a node that cannot keep it
	Allocation                    // the shard has no owner
	Evacuation                    // its owner is unhealthy, and the move is cheap or urgent
	SlowEvacuation                // its owner is only slow, and the move needs a copy
	Pin                           // it is not on the node to which it is pinned
	Shutdown                      // its owner is shutting down
	Drain                         // its owner is draining, or has to give it up because of require
	Displacement                  // a name that may run on fewer workers needs its place
	Colocation                    // its leading shard, or a standby of that, is on another node
	Reallocation                  // the strategy wants it moved, and has not said where
	Return                        // its owner before a restart or a fault is back
	DrainReturn                   // the node from which it was drained is back
	PreferredStandby              // a standby is on a more preferred node than its owner
	PreferredNode                 // another node is more preferred than its owner
	Rebalance                     // the strategy wants it moved
	StrategyStandby               // the strategy wants its standby moved
	Operator                      // an operator wants it moved
	Fencing                       // its owner has stopped it, failed, lost its lease or not completed a handoff
	Failover                      // it has no owner, and an in-sync standby takes over
	Restart                       // it has no owner, and starts again on the node that had its state
	Split                         // a reshard creates it on the node of its parent
	Edit                          // its name has been deleted or paused, or has new data or a new rule
	NumCauses                     // is no cause
)

// String returns the name that an operator sees.
func (c Cause) String() string { return sourceRules[c].name }

// guards is a set of conditions under which a move has to wait. admit.go has the code of each.
type guards uint32

const (
	// pause: an operator has paused rebalancing.
	pause guards = 1 << iota
	// split: the shard is being split.
	split
	// splitDelay: the shard has just been split, and its parent is still passing late messages on.
	splitDelay
	// backoff: a move or a copy of the shard has failed lately.
	backoff
	// targetBackoff: a move of the shard to that target has failed lately.
	targetBackoff
	// nonCandidate: the target is not among the healthiest hosts.
	nonCandidate
	// unhealthy: the target is so unhealthy that the shard would be evacuated again.
	unhealthy
	// unreliable: the target's lease keeps expiring, it is cut off, or copies to it fail.
	unreliable
	// awaitedNode: a restarting node is expected back, so the present imbalance is temporary. One of its shards may
	// still go to another standby.
	awaitedNode
	// kept: the replica is on a forbidden node, and no operator has confirmed that it should leave.
	kept
	// outage: the owner is forbidden but serves the shard, and no permitted node can.
	outage
	// lessPreferred: the target has a worse rank than the owner, which is a candidate.
	lessPreferred
	// unstable: the move is a copy to more preferred nodes, and those have changed within replace_after.
	unstable
	// following: the shard follows a leading shard.
	following
	// belowCount: the move would leave the shard fewer replicas on counted nodes than require asks for.
	belowCount
	// copyBudget: the move needs a copy or closes a proxy's connections, and the type's copy budget is used up.
	copyBudget
	// diskSpace: the move needs a copy, which would leave the target's disk nearly full.
	diskSpace
	// inUse: the shard of a proxy type is not idle. The move is admitted, and then waits: see waits.go.
	inUse
	// state: the log would refuse the move, because the shard is busy or pinned, or the target is not eligible.
	// A pin does not hold a shard on a node that drains or is unhealthy.
	state
)

// limit says how many moves may be in progress for another to begin.
type limit uint8

const (
	unlimited    limit = iota
	movesPerPass       // the strategy's moves_per_pass, or else a window that follows the speed of the moves
	leaving            // many for each owner, because a node that ends has little time
	few                // a few for each owner, because each is a copy that nothing waits for
	joiners            // as movesPerPass, but counting standbys that are being copied, and a few for each owner
	byCost             // as joiners for a standby, as few for another copy, and otherwise as movesPerPass
)

// sourceRule is a row of the table.
type sourceRule struct {
	// name is what an operator sees as the source of a move. Rows may share one.
	name string
	// logged has the causes that the log keeps for a shard that this source has moved. View.decision writes the
	// first. It is nil if the source moves only standbys, because PlanStandbys has no cause.
	logged []protocol.Cause
	limit  limit
	guards guards
}

// sourceRules is the table of all sources. It decides whether a shard moves now, and SourceOf reads it backwards.
var sourceRules = newSourceRules()

func newSourceRules() [NumCauses]sourceRule {
	type causes = []protocol.Cause
	var (
		health, drain     = causes{protocol.CauseHealth}, causes{protocol.CauseDrain}
		prefer, rebalance = causes{protocol.CausePrefer}, causes{protocol.CauseRebalance}
		operator, store   = causes{protocol.CauseOperator}, causes{protocol.CauseStore}
		colocate          = causes{protocol.CauseColocate}
		membership        = causes{protocol.CauseMembership}

		unowned   = causes{protocol.CauseContact, protocol.CauseEager, protocol.CauseMembership, protocol.CausePut}
		ownerLost = causes{
			protocol.CauseStopped, protocol.CauseLapsed, protocol.CauseSuperseded, protocol.CauseTimeout,
			protocol.CauseFailover, protocol.CauseFailed,
		}
	)
	const (
		// optional are the guards of any move that nothing depends on.
		optional = pause | backoff | unreliable | outage | inUse | state
		// balancing are those of a move that may copy state only to improve the placement.
		balancing = optional | awaitedNode | kept | belowCount | copyBudget
		// byStrategy are those of a move that the strategy wants.
		byStrategy = balancing | lessPreferred | unstable | following
		// byLeading are those of a move to the node of a leading shard.
		byLeading = optional | split | kept | copyBudget | diskSpace
		// byPin are those of a move to the node to which the shard is pinned.
		byPin = split | backoff | nonCandidate | outage | state
		// byPrevious are those of a move to the node from which the shard was drained.
		byPrevious = optional | lessPreferred | following
		// spreading are those of a move that evens out the standbys.
		spreading = optional | awaitedNode | nonCandidate | belowCount
	)
	return [...]sourceRule{
		StandbyBalance: {"standby balance", nil, unlimited, spreading},

		// These two restore redundancy and service, so they do not call admit.
		StandbyRepair: {"standby repair", nil, unlimited, 0},
		Allocation:    {"allocation", unowned, unlimited, 0},

		// An evacuation that fences the owner does not call admit either. Failover or Allocation follows it.
		Evacuation:       {"evacuation", health, leaving, state},
		SlowEvacuation:   {"evacuation", health, leaving, backoff | state},
		Pin:              {"pin", operator, movesPerPass, byPin},
		Shutdown:         {"shutdown", drain, leaving, splitDelay | inUse | state},
		Drain:            {"drain", drain, leaving, splitDelay | targetBackoff | outage | inUse | state},
		Displacement:     {"room", causes{protocol.CauseRoom}, leaving, backoff | unreliable | state},
		Colocation:       {"colocate_with", colocate, byCost, byLeading},
		Reallocation:     {"rebalance", rebalance, unlimited, byStrategy},
		Return:           {"return", store, movesPerPass, optional | lessPreferred},
		DrainReturn:      {"return", membership, movesPerPass, byPrevious},
		PreferredStandby: {"prefer", prefer, movesPerPass, optional | kept},
		PreferredNode:    {"prefer", prefer, few, balancing | lessPreferred | unstable},
		Rebalance:        {"rebalance", rebalance, movesPerPass, byStrategy},
		StrategyStandby:  {"rebalance", nil, joiners, balancing | nonCandidate},
		Operator:         {"operator", operator, unlimited, unhealthy},

		// The coordinator decides these without the scheduler, in the files that the comments name. A restart in the
		// entry that takes the shard from its owner keeps the cause of that entry.
		Fencing:  {"fencing", ownerLost, unlimited, 0},                       // handoff.go, members.go
		Failover: {"failover", causes{protocol.CauseStandby}, unlimited, 0},  // stores.go
		Restart:  {"restart", slices.Concat(store, ownerLost), unlimited, 0}, // stores.go
		Split:    {"split", causes{protocol.CauseSplit}, unlimited, 0},       // apply_splits.go
		Edit:     {"edit", causes{protocol.CauseEdited}, unlimited, 0},       // apply_names.go
	}
}

// Role says which replica of a shard moves.
type Role uint8

// The roles.
const (
	Owner Role = iota
	Standby
)

// String returns the role's name.
func (r Role) String() string { return [...]string{"owner", "standby"}[r] }

// move names the move of a shard's replica for an operator.
func (r Role) move() string { return [...]string{"its move", "the move of its standby"}[r] }

// Intent is a move that a source wants.
type Intent struct {
	Shard  uint32
	Role   Role
	Target sharding.Member // zero if it is open, or if the shard is only to leave its owner
	Cause  Cause
	Reason string

	open     bool                 // the strategy is still to choose the target
	withNext bool                 // it starts together with the next intent of its plan
	from     sharding.Member      // the owner, when the source made the intent
	epoch    sharding.Epoch       // likewise
	replace  sharding.Incarnation // the store of the standby that moves
}

// intent returns the intent to give a shard another owner.
func (v *View) intent(c Cause, i uint32, target sharding.Member, reason string) Intent {
	shard := v.Shard(i)
	return Intent{
		Shard: i, Target: target, Cause: c, Reason: reason, from: v.Node(shard.Owner).Member, epoch: shard.Epoch,
	}
}

// openIntent returns the intent to give a shard an owner that the strategy chooses.
func (v *View) openIntent(c Cause, i uint32) Intent {
	in := v.intent(c, i, sharding.Member{}, "")
	in.open = true
	return in
}

func (in *Intent) move() protocol.Move {
	return protocol.Move{
		Shard: sharding.ShardID(in.Shard), From: in.from, Epoch: in.epoch, Target: in.Target, Reason: in.Reason,
	}
}
