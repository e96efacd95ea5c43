package metadata

import (
	"maps"
	"slices"
	"sort"

	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// State is what the log has made of the cluster. It is the same on every server that has applied the same entries (I9).
type State struct {
	index, term uint64            // of the last entry applied
	now         int64             // the latest time in any entry, in ms since 1970; it never goes back
	entryTime   int64             // that of the entry that is being applied
	revision    sharding.Revision // the last entry that changed the shard map

	created     bool                 // CreateCluster has been applied; until then all other entries are refused
	clusterID   sharding.Incarnation // never changes
	label       string               // the cluster's name for people
	baseEpoch   sharding.Epoch       // new grants lie above it; the restore of a backup raises it
	restoring   protocol.Restore     // the latest restore of a backup
	held        bool                 // a restore has suspended outside effects: see protocol.Restore.Hold
	backups     Backups              // the outcomes of the backup schedule that names no types
	settings    protocol.Settings    // always valid once created
	longestTTL  int64                // no lease that may still run is longer, in ms
	version     uint8                // the active cluster version; it only grows
	activated   int64                // when that was activated; 0: it is the first
	paused      bool                 // an operator has paused rebalancing
	leaseVoters protocol.LeaseVoters // they grant a second, shorter lease that speeds up failover (package lease)

	slots    []slot               // members by number, so that a shard needs 4 bytes for each; 0 is nobody
	gone     []departed           // newest last, at most maxGone
	goneFrom uint64               // a node whose shard map is older than this index needs a full one
	servers  []protocol.PutServer // sorted by ID
	stores   []Store              // by number minus one; none is ever removed
	types    []*Type              // sorted by name
	drops    []protocol.Drop      // the tombstones of dropped types, sorted by name
	drained  []sharding.NodeID    // those with a persistent drain; sorted, and replaced rather than changed

	// The rest is not in snapshots.
	off     Mutations                       // the safety rules that a simulation has switched off
	lookup  map[sharding.Member]uint32      // the inverse of slots
	numbers map[sharding.Incarnation]uint32 // the inverse of stores
	order   []uint32                        // caches Slots; nil: outdated
	derived *memberIndex                    // caches lookups of members; nil: outdated
	touched []TypeShard                     // changed by the entry being applied
}

// slot is a member that is registered or that shards still refer to.
type slot struct {
	member sharding.Member
	reg    *Registration // nil: not registered
	shards int           // how many shards of all types name this slot in Type.countedAt
}

// Registration is what the log knows of a registered member. It is replaced as a whole, and never changed.
type Registration struct {
	index         uint64                // of the entry that first registered it
	changed       uint64                // of the entry that last changed it
	Info          protocol.NodeInfo     // what it has said of itself
	regions       []protocol.RegionInfo // those that were accepted, sorted by type
	Draining      bool                  // it gives up its shards of all types
	Ends          bool                  // it drains because its process is shutting down; implies Draining
	drainingTypes []sharding.TypeName   // the single types that it drains, sorted
	Conditions    protocol.Conditions   // its faults, as the leader has measured them
	workerLease   int64                 // in ms; 0 for a node. A worker's only region names its type
}

// departed is a member that has been deregistered.
type departed struct {
	Member     sharding.Member `cbor:"0,keyasint"`
	Index      uint64          `cbor:"1,keyasint"`           // of that entry
	Superseded bool            `cbor:"2,keyasint,omitempty"` // by a later process, so it may not register again
}

// maxGone bounds how many departed members are remembered for deltas.
const maxGone = 1024

// Type is the state of one entity type and its shards.
type Type struct {
	name          sharding.TypeName
	numShards     uint32                 // the length of each column; it only grows, by doubling
	separator     string                 // ends the part of an entity's ID that chooses its shard; it never changes
	created       uint64                 // the index of the entry that added the type
	changed       uint64                 // likewise of its last change in the shard map; at least each changedAt
	eager         bool                   // shards get owners before their first message,
	expect        uint32                 // once this many nodes are there
	persistence   string                 // where entities keep their state; empty: in memory
	externalState bool                   // the user's own servers keep its state, and hosts forward to them
	database      sharding.Incarnation   // the external database with the state; zero: none, or not named yet
	minimum       minimum                // min_replicas
	rules         rules                  // of placement
	usage         usage                  // which nodes have the type in their files
	backups       Backups                // of the schedule that names this type first; without the numbering
	reshard       resharding             // see apply_splits.go
	strategy      strategyState          // the active one, its shadow and its predecessors
	pass          pass                   // the last rebalance; decisions of an earlier one are refused
	service       protocol.ServiceRecord // the deployed code, if the type is a service
	projections   protocol.Projections   // secondary indexes of entities, and feeds; replaced as a whole
	lostAt        uint64                 // when it last lost writes: see noteLoss
	workers       *workerState           // nil unless it is a worker type; replaced, never changed
	measured      []storedMetric         // see figures.go

	// These slices, the columns, have an element for each shard. A change to one must be followed by touch.
	state     []protocol.ShardState // never Waiting, which Record derives
	owner     []uint32              // a slot; 0 exactly if the shard is Unassigned
	target    []uint32              // the slot to which it moves, or 0; if it is Homed, its state is being copied there
	source    []uint32              // the slot of the last owner, which may still forward messages, or 0
	epoch     []sharding.Epoch      // of the last grant; it never decreases (I2)
	chain     []sharding.Epoch      // the first epoch since which every grant came with a handover
	granted   []uint64              // the index of the entry with the last grant
	changedAt []uint64              // likewise of the last change; 0: none
	decided   []uint64              // the key of its last decision; 0: none
	store     []uint32              // the number of the last or next owner's store, or 0; nil without stores
	copies    []*protocol.Copies    // replaced, never changed; nil: that store has the only replica
	items     []*Item               // nil unless it is a named type (names.go)

	fenced    map[uint32]uint64               // has exactly the Fenced shards, with the index of the entry
	starting  map[uint32]struct{}             // see Starting
	handovers map[uint32][]protocol.SenderSeq // by shard, until its next owner has confirmed it
	pins      map[uint32]sharding.NodeID      // by shard; the node may be absent
	reasons   map[uint32]string               // what the last decision said of a shard; never empty
	decisions map[uint64]*sharedDecision      // exactly those that decided names

	// The rest is not in snapshots.
	cluster    *State          // of which the type is a part
	dropped    bool            // it is no longer in the state, but a pending proposal may refer to it
	parsed     selector.Rules  // of rules, including an inherited require
	countedAt  []uint32        // by shard: its target, or else its owner
	recent     []change        // all changes after recentFrom, oldest first
	recentFrom uint64          // a log index
	index      shardIndex      // up to date between entries
	splits     splitIndex      // of reshard
	nodes      []describedNode // caches Node, by slot

	workerIndex workerIndex
	names       nameIndex
}

// change records that the entry at a log index has changed a shard.
type change struct {
	index uint64
	shard uint32
}

// sharedDecision is shared by the shards that one entry decided on.
type sharedDecision struct {
	protocol.Decision
	refs uint32 // how many shards name it in Type.decided
}

// strategyState is a type's strategy and what can be gone back to.
type strategyState struct {
	Seq      uint64                  `cbor:"0,keyasint"` // grows by one at each change; 0: there never was one
	Spec     protocol.StrategySpec   `cbor:"1,keyasint"` // the active one
	Worked   bool                    `cbor:"2,keyasint"` // it has given a decision
	Good     []protocol.StrategySpec `cbor:"3,keyasint"` // earlier ones that worked, newest last, at most maxGood
	Reverted protocol.StrategySpec   `cbor:"4,keyasint"` // the one that failed, while its substitute is active
	Why      string                  `cbor:"5,keyasint"` // that one was reverted
	Failed   uint32                  `cbor:"6,keyasint"` // the active one's failures in a row
	Shadow   shadowState             `cbor:"7,keyasint,omitzero"`
	Require  protocol.RequireStatus  `cbor:"8,keyasint,omitempty" since:"14"` // of the active one
}

// shadowState is the candidate that runs beside a type's strategy, without effect.
type shadowState struct {
	Seq  uint64                `cbor:"0,keyasint"`          // grows by one at each change, including its end
	Spec protocol.StrategySpec `cbor:"1,keyasint,omitzero"` // without a module: none at present
	Set  int64                 `cbor:"2,keyasint"`          // State.now at that change
}

func (h *shadowState) on() bool { return h.Spec.Digest != [32]byte{} }

// change sets another shadow, or none.
func (h *shadowState) change(spec protocol.StrategySpec, now int64) {
	h.Seq++
	h.Spec, h.Set = spec, now
}

const maxGood = 4

// pass is the last rebalance pass of a type.
type pass struct {
	Index uint64         `cbor:"0,keyasint"` // of its BeginPass entry
	Seed  uint64         `cbor:"1,keyasint"` // for the strategy's random numbers
	Now   int64          `cbor:"2,keyasint"` // State.now when it began
	Cause protocol.Cause `cbor:"3,keyasint"`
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
		starting:  map[uint32]struct{}{},
		handovers: map[uint32][]protocol.SenderSeq{},
		pins:      map[uint32]sharding.NodeID{},
		reasons:   map[uint32]string{},
		decisions: map[uint64]*sharedDecision{},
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

// Registered returns a member's slot and registration; 0 and nil where it has none.
func (s *State) Registered(m sharding.Member) (uint32, *Registration) {
	n := s.lookup[m]
	if n == 0 || s.slots[n].reg == nil {
		return 0, nil
	}
	return n, s.slots[n].reg
}

// Region returns the member's region of a type, or nil.
func (r *Registration) Region(t sharding.TypeName) *protocol.RegionInfo {
	i := sort.Search(len(r.regions), func(i int) bool { return r.regions[i].Type >= t })
	if i < len(r.regions) && r.regions[i].Type == t {
		return &r.regions[i]
	}
	return nil
}

// Hosts reports whether the member may own shards of the type: it has a hosting region, and the region's role.
func (r *Registration) Hosts(t sharding.TypeName) bool {
	g := r.Region(t)
	return g != nil && g.Hosts && (g.Role == "" || slices.Contains(r.Info.Roles, g.Role))
}

// Slots returns the slots of the registered nodes, sorted by Member.Less. Callers must not change it.
func (s *State) Slots() []uint32 {
	if s.order != nil {
		return s.order
	}
	s.order = make([]uint32, 0, len(s.slots))
	for n := range s.slots {
		if reg := s.slots[n].reg; reg != nil && !reg.isWorker() {
			s.order = append(s.order, uint32(n))
		}
	}
	s.sortSlots(s.order)
	return s.order
}

func (s *State) sortSlots(slots []uint32) {
	slices.SortFunc(slots, func(a, b uint32) int {
		if s.slots[a].member.Less(s.slots[b].member) {
			return -1
		}
		return 1
	})
}

// Newest returns the last registered incarnation of a node name: its slot, or 0.
// Incarnations before it own no new shard.
func (s *State) Newest(node sharding.NodeID) uint32 { return s.newestOf(s.named(s.Slots(), node)) }

// named returns those of some sorted slots whose members have a name.
func (s *State) named(slots []uint32, name sharding.NodeID) []uint32 {
	from := sort.Search(len(slots), func(i int) bool { return s.slots[slots[i]].member.Node >= name })
	to := from
	for to < len(slots) && s.slots[slots[to]].member.Node == name {
		to++
	}
	return slots[from:to]
}

func (s *State) newestOf(slots []uint32) (newest uint32) {
	for _, n := range slots {
		if newest == 0 || s.slots[n].reg.index > s.slots[newest].reg.index {
			newest = n
		}
	}
	return newest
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

// Busy reports whether a shard must not be planned on: a move is under way, or its
// owner has not confirmed what was handed over to it.
func (t *Type) Busy(i uint32) bool {
	_, handed := t.handovers[i]
	return InTransit(t.state[i], handed) || t.IsCopying(i)
}

// InTransit reports whether a shard is between two owners, given its state and whether it has a handover.
func InTransit(s protocol.ShardState, handed bool) bool {
	return s == protocol.Moving || s == protocol.Fenced || handed && s == protocol.Homed
}

// sortedKeys returns a map's keys in order.
func sortedKeys[K uint32 | uint64, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }

// Mutations switches safety rules off. Only simulations set it, to show that each rule is needed.
type Mutations struct {
	RecheckApply bool // apply moves and grants without checking them again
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
	Names        NameMutations
}

// NameMutations are those of named types.
type NameMutations struct {
	Vacate bool // free the number of a deleted name while it has an owner
	Rule   bool // ignore the rule of a name
	Data   bool // keep a grant when the data of its name changes
}
