package metadata

import (
	"maps"
	"slices"
	"sort"

	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// State is what the replicated log has made of the cluster: the same on every server that has applied
// the same entries (I9). It changes by Apply and Restore alone; everything it hands out is a copy.
type State struct {
	off Mutations

	index, term uint64            // of the last entry applied
	now         int64             // ms since 1970, logical: never goes back
	revision    sharding.Revision // of the shard map: the last entry that changed it

	created    bool
	clusterID  sharding.Incarnation
	label      string
	baseEpoch  sharding.Epoch
	restoring  protocol.Restore
	held       bool // see protocol.Restore.Hold
	backups    Backups
	settings   protocol.Settings
	longestTTL int64 // ms: the longest TTL of which a lease may still run
	version    uint8 // active: see versions.go
	activated  int64 // now, when it was activated; 0: it is the first
	paused     bool

	leaseVoters protocol.LeaseVoters

	slots    []slot // members by number, so that shards hold 4 bytes a member; slot 0 is nobody
	lookup   map[sharding.Member]uint32
	gone     []departed // newest last, at most maxGone
	goneFrom uint64     // deltas that start before this index are no longer possible
	servers  []protocol.PutServer
	stores   []Store // by number, from 1 on: see stores.go
	numbers  map[sharding.Incarnation]uint32
	types    []*Type           // sorted by name
	drops    []protocol.Drop   // likewise: see drop.go
	drained  []sharding.NodeID // those with a persistent drain; sorted, and replaced rather than changed

	order   []uint32     // of members(); nil: to be made again
	derived *memberIndex // likewise
	touched []TypeShard  // by the entry being applied
}

// slot is a member that is registered or that shards still refer to.
type slot struct {
	member sharding.Member
	reg    *Registration // nil: not registered
	shards int           // of all types, those on their way here included; see count
}

// Registration is what a member has said of itself.
type Registration struct {
	index    uint64 // of the entry that first registered it
	changed  uint64 // of the entry that last changed it
	Info     protocol.NodeInfo
	regions  []protocol.RegionInfo // sorted by type
	Draining bool
	Ends     bool // it drains because its process ends

	drainingTypes []sharding.TypeName // sorted: see drain.go
	Conditions    protocol.Conditions // see health.go
}

type departed struct {
	member     sharding.Member
	index      uint64
	superseded bool
}

// maxGone bounds how many departed members are remembered for deltas.
const maxGone = 1024

// Type holds one type's shards as columns: index is the shard.
type Type struct {
	cluster   *State
	name      sharding.TypeName
	numShards uint32
	separator string // ends the shard key of an entity's ID; it never changes
	created   uint64 // index of the entry
	changed   uint64 // newest of changedAt
	// recent holds the last of the changes, by index: all since recentFrom, of which later ones may say more.
	// It is not part of what is replicated.
	recent     []change
	recentFrom uint64
	eager      bool
	expect     uint32
	// persistence is where entities keep their state; empty: in memory.
	persistence string
	// externalState is protocol.RegionInfo.ExternalState of the nodes that host the type.
	externalState bool
	// database is the ID of the external database that has the state; zero: none, or no node has named it yet.
	database sharding.Incarnation
	minimum  minimum
	rules    rules
	parsed   selector.Rules // of rules, including an inherited require
	usage    usage
	backups  Backups // of the schedule that names this type first; without Lineage and BeforeRestore
	dropped  bool    // it is no longer in the state, but a pending proposal may refer to it

	state     []protocol.ShardState
	owner     []uint32 // slots
	target    []uint32
	source    []uint32
	countedAt []uint32 // the slot whose number of shards this one is part of
	epoch     []sharding.Epoch
	chain     []sharding.Epoch // first epoch since which every grant was handed over
	granted   []uint64
	changedAt []uint64
	decided   []uint64           // key of decisions; 0: none
	store     []uint32           // number of the store of the shard's last owner; 0: none yet; nil: the type needs none
	copies    []*protocol.Copies // see copies.go

	fenced    map[uint32]uint64 // shard → index of the entry that fenced it
	handovers map[uint32][]protocol.SenderSeq
	pins      map[uint32]sharding.NodeID
	reasons   map[uint32]string
	decisions map[uint64]*decision

	reshard resharding // see apply_splits.go

	index  shardIndex      // not replicated
	splits splitIndex      // likewise
	nodes  []describedNode // likewise; by slot

	strategy strategyState
	service  protocol.ServiceRecord

	projections protocol.Projections // replaced as a whole
	lostAt      uint64               // see protocol.TypeDelta.LostAt

	pass pass
}

// change is that of a shard by an entry.
type change struct {
	index uint64
	shard uint32
}

// decision is shared by the shards that one entry decided on.
type decision struct {
	protocol.Decision
	refs uint32
}

// strategyState is a type's strategy and what can be gone back to.
type strategyState struct {
	seq      uint64 // grows by one at each change; 0: there never was one
	spec     protocol.StrategySpec
	worked   bool                    // has given a decision
	failed   uint32                  // times in a row, since it last worked
	good     []protocol.StrategySpec // earlier ones that have worked, newest last, at most maxGood
	reverted protocol.StrategySpec   // the one that failed too often, while its substitute is in force
	why      string                  // it was reverted
	shadow   shadowState
}

// shadowState is the candidate that runs beside a type's strategy, without effect.
type shadowState struct {
	seq  uint64                // grows by one at each change, its end too; 0: there never was one
	spec protocol.StrategySpec // without a module: none at present
	set  int64                 // State.now when it was set
}

func (h *shadowState) on() bool { return h.spec.Digest != [32]byte{} }

// change sets another shadow, or none.
func (h *shadowState) change(spec protocol.StrategySpec, now int64) {
	h.seq++
	h.spec, h.set = spec, now
}

const maxGood = 4

// pass is the last rebalance pass of a type.
type pass struct {
	index uint64
	seed  uint64
	now   int64
	cause protocol.Cause
}

// TypeShard names a shard of a type.
type TypeShard struct {
	Type  sharding.TypeName
	Shard sharding.ShardID
}

// NewState makes the state before the first entry. off takes rules out of Apply; only mutation tests set it.
func NewState(off Mutations) *State {
	return &State{off: off, version: protocol.OldestVersion, slots: make([]slot, 1),
		lookup: map[sharding.Member]uint32{}, numbers: map[sharding.Incarnation]uint32{}}
}

func newType(name sharding.TypeName, n uint32, index uint64) *Type {
	return &Type{
		name:      name,
		numShards: n,
		created:   index,
		state:     make([]protocol.ShardState, n),
		owner:     make([]uint32, n),
		target:    make([]uint32, n),
		source:    make([]uint32, n),
		countedAt: make([]uint32, n),
		epoch:     make([]sharding.Epoch, n),
		chain:     make([]sharding.Epoch, n),
		granted:   make([]uint64, n),
		changedAt: make([]uint64, n),
		decided:   make([]uint64, n),
		copies:    make([]*protocol.Copies, n),
		fenced:    map[uint32]uint64{},
		handovers: map[uint32][]protocol.SenderSeq{},
		pins:      map[uint32]sharding.NodeID{},
		reasons:   map[uint32]string{},
		decisions: map[uint64]*decision{},
		index:     newShardIndex(n),
	}
}

// Type finds a type, or nil.
func (s *State) Type(name sharding.TypeName) *Type {
	i := sort.Search(len(s.types), func(i int) bool { return s.types[i].name >= name })
	if i < len(s.types) && s.types[i].name == name {
		return s.types[i]
	}
	return nil
}

// Registered gives a member's slot and registration; 0 and nil where it has none.
func (s *State) Registered(m sharding.Member) (uint32, *Registration) {
	n := s.lookup[m]
	if n == 0 || s.slots[n].reg == nil {
		return 0, nil
	}
	return n, s.slots[n].reg
}

// Region gives the member's region of a type, or nil.
func (r *Registration) Region(t sharding.TypeName) *protocol.RegionInfo {
	i := sort.Search(len(r.regions), func(i int) bool { return r.regions[i].Type >= t })
	if i < len(r.regions) && r.regions[i].Type == t {
		return &r.regions[i]
	}
	return nil
}

// Hosts says whether the member may own shards of the type: it has a hosting region, and the region's role.
func (r *Registration) Hosts(t sharding.TypeName) bool {
	g := r.Region(t)
	return g != nil && g.Hosts && (g.Role == "" || slices.Contains(r.Info.Roles, g.Role))
}

// Slots gives the slots of the registered members, sorted by Member.Less. Callers must not change it.
func (s *State) Slots() []uint32 {
	if s.order != nil {
		return s.order
	}
	s.order = make([]uint32, 0, len(s.slots))
	for n := range s.slots {
		if s.slots[n].reg != nil {
			s.order = append(s.order, uint32(n))
		}
	}
	slices.SortFunc(s.order, func(a, b uint32) int {
		if s.slots[a].member.Less(s.slots[b].member) {
			return -1
		}
		return 1
	})
	return s.order
}

// Newest gives the last registered incarnation of a node name: its slot, or 0.
// Incarnations before it own no new shard.
func (s *State) Newest(node sharding.NodeID) uint32 {
	order := s.Slots()
	i := sort.Search(len(order), func(i int) bool { return s.slots[order[i]].member.Node >= node })
	best := uint32(0)
	for ; i < len(order) && s.slots[order[i]].member.Node == node; i++ {
		if best == 0 || s.slots[order[i]].reg.index > s.slots[best].reg.index {
			best = order[i]
		}
	}
	return best
}

// recount keeps the members' numbers of shards in line with a shard that has changed. One in handoff counts at its
// target, where that is known.
func (t *Type) recount(i uint32) {
	t.index.invalidate(i)
	at := t.owner[i]
	if t.target[i] != 0 {
		at = t.target[i]
	}
	if was := t.countedAt[i]; was != at {
		t.cluster.slots[was].shards--
		t.cluster.slots[at].shards++
		t.countedAt[i] = at
	}
}

// Busy says that a shard must not be planned on: a move is under way, or its
// owner has not confirmed what was handed over to it.
func (t *Type) Busy(i uint32) bool {
	_, handed := t.handovers[i]
	return InTransit(t.state[i], handed) || t.IsCopying(i)
}

// InTransit reports whether a shard is between two owners, given its state and whether it has a handover.
func InTransit(s protocol.ShardState, handed bool) bool {
	return s == protocol.Moving || s == protocol.Fenced || handed && s == protocol.Homed
}

// sortedKeys gives a map's keys in order.
func sortedKeys[K uint32 | uint64, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }

// Mutations switches safety rules off. Only simulations set it, to show that each rule is needed.
type Mutations struct {
	RecheckApply bool // apply moves and allocations without checking them again
	Shadow       bool // accept the decisions of a shadow strategy
	AskAll       bool // activate a version that some member cannot read
	Stores       bool // grant a shard to a member that lacks its state
	OldStores    bool // accept a store that has gone back to an old state
	LostStores   bool // accept a store that was declared lost
	StaleSets    bool // change an in-sync set on an outdated request
	Inherit      bool // fail over to a replica that is not in sync
	StaleSplits  bool // switch a split on the request of an earlier attempt
	Fence        bool // grant a shard to its target without a handoff
	ShardLimit   bool // register a type of any size
	Health       bool // return a shard to its last owner, however unhealthy
	Require      bool // treat a forbidden node as eligible
	StopCopies   bool // go on copying to a node that has become forbidden
	Successor    bool // ignore require at a failover
	Prefer       bool // ignore prefer at a failover
	Split        bool // split shards on a forbidden node
}
