package scheduler

import (
	"cmp"
	"time"

	"github.com/droverhq/drover/internal/placement/health"
	"github.com/droverhq/drover/sharding"
)

// Config has the leader's settings: see coordinator.Config.
type Config struct {
	Self              sharding.Member
	RebalanceInterval time.Duration
	MoveCooldown      time.Duration
	Settle            time.Duration
	ReplaceAfter      time.Duration
	CopyBudget        int
	CopyRate          int64
	Off               health.Mutations
	OffRules          Mutations
	Modelled          bool // the workers are those of a model, which measure nothing
	ReadsTerms        bool // see coordinator.Machine.ReadTerms
}

// Mutations names the checks that a mutation test can take out.
type Mutations struct {
	Require    bool // treat a forbidden node as eligible
	StopCopies bool // let the copies in progress to a node go on when it becomes forbidden
	Successor  bool // let a forbidden replica inherit beside a permitted one
	Split      bool // split shards on a forbidden node
	Replace    bool // give up a forbidden standby that has no replacement
	Keep       bool // move shards off a forbidden node that no operator has confirmed
	Prefer     bool // ignore prefer at a failover
	IdleMoves  bool // let no move wait, and no drained shard return; models have no requests, so they set it too

	// These are about the Require of a policy.
	Unread     bool // take every node for permitted until the terms have been read
	PolicyMove bool // do not check the target of a move
	PolicyHome bool // do not check the owner of an allocation
	Operator   bool // do not check an operator's move
	Rollback   bool // roll back to a strategy that lacks a rule
	HardLimit  bool // do not check its hard limits
}

func (c *Config) replaceAfter() time.Duration { return cmp.Or(c.ReplaceAfter, 2*time.Minute) }

func (c *Config) returnTimeout() time.Duration { return min(ReturnTimeout, c.replaceAfter()) }

// Group is what the schedulers of all types share during one term.
type Group struct {
	Config

	allocation *Call                   // the last small allocation, until it is answered: see mayAllocate
	incoming   map[sharding.NodeID]int // shards that proposed entries bring to a node, less those that they take
	backoffs   backoffs                // of nodes
}

// Reset starts a term.
func (g *Group) Reset() { *g = Group{Config: g.Config, incoming: map[sharding.NodeID]int{}} }

// Incoming returns by how many shards the entries on their way into the log will change a node's count.
func (g *Group) Incoming(node sharding.NodeID) int { return g.incoming[node] }

// LeaseExpired follows the expiry of a member's lease.
func (g *Group) LeaseExpired(who sharding.Member, now sharding.Instant) {
	if g.backoffs.active(storeKey(leaseExpired, who.Incarnation), now) {
		g.backoffs.begin(storeKey(flapping, who.Incarnation), now)
	}
	g.backoffs.begin(storeKey(leaseExpired, who.Incarnation), now)
}

func (g *Group) flaps(who sharding.Member, now sharding.Instant) bool {
	return g.backoffs.active(storeKey(flapping, who.Incarnation), now)
}
