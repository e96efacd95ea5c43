package metadata

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// The snapshot is CBOR, {0: the active version, …}: every set in order, every column one byte string, so that two
// servers at the same index write the same bytes (I9).
type snapshotForm struct {
	V          uint8                `cbor:"0,keyasint"`
	Index      uint64               `cbor:"1,keyasint"`
	Term       uint64               `cbor:"2,keyasint"`
	Now        int64                `cbor:"3,keyasint"`
	Revision   sharding.Revision    `cbor:"4,keyasint"`
	Created    bool                 `cbor:"5,keyasint"`
	ClusterID  sharding.Incarnation `cbor:"6,keyasint"`
	Label      string               `cbor:"7,keyasint"`
	BaseEpoch  sharding.Epoch       `cbor:"8,keyasint"`
	Settings   protocol.Settings    `cbor:"9,keyasint"`
	LongestTTL int64                `cbor:"10,keyasint"`
	Paused     bool                 `cbor:"11,keyasint"`
	Slots      []slotForm           `cbor:"12,keyasint"`
	Gone       []departed           `cbor:"13,keyasint"`
	GoneFrom   uint64               `cbor:"14,keyasint"`
	Servers    []protocol.PutServer `cbor:"15,keyasint"`
	Types      []typeForm           `cbor:"16,keyasint"`
	Activated  int64                `cbor:"17,keyasint,omitempty" since:"2"`
	Restoring  protocol.Restore     `cbor:"70,keyasint,omitzero" since:"3"`
	Backups    Backups              `cbor:"71,keyasint,omitzero" since:"9"`
	Held       bool                 `cbor:"76,keyasint,omitempty" since:"10"`

	Stores []storeForm `cbor:"18,keyasint,omitempty" since:"2"`

	Drops []protocol.Drop `cbor:"19,keyasint,omitempty" since:"7"`

	LeaseVoters protocol.LeaseVoters `cbor:"20,keyasint,omitzero" since:"8"`

	Drained []sharding.NodeID `cbor:"21,keyasint,omitempty" since:"10"`
}

var snapshotFields = protocol.FieldsOf[snapshotForm]()

type storeForm struct {
	ID   sharding.Incarnation `cbor:"0,keyasint"`
	Node sharding.NodeID      `cbor:"1,keyasint"`
	Lost bool                 `cbor:"2,keyasint,omitempty"`

	Count   protocol.StoreCount       `cbor:"3,keyasint,omitzero"`
	History []protocol.ConfirmedCount `cbor:"4,keyasint,omitempty" since:"10"`
	Labels  *storeLabels              `cbor:"5,keyasint,omitempty" since:"10"`

	Abandoned uint64 `cbor:"6,keyasint,omitempty" since:"13"`
}

type slotForm struct {
	Member     sharding.Member       `cbor:"0,keyasint,omitzero"`
	Registered uint64                `cbor:"1,keyasint,omitempty"` // 0: not registered
	Changed    uint64                `cbor:"2,keyasint,omitempty"`
	Info       protocol.NodeInfo     `cbor:"3,keyasint,omitzero"`
	Regions    []protocol.RegionInfo `cbor:"4,keyasint,omitempty"`
	Draining   bool                  `cbor:"5,keyasint,omitempty"`
	Ends       bool                  `cbor:"6,keyasint,omitempty" since:"3"`

	DrainingTypes []sharding.TypeName `cbor:"7,keyasint,omitempty" since:"6"`
	Conditions    protocol.Conditions `cbor:"8,keyasint,omitempty" since:"8"`
	WorkerLease   int64               `cbor:"9,keyasint,omitempty" since:"13"`
}

type typeForm struct {
	Name      sharding.TypeName               `cbor:"0,keyasint"`
	NumShards uint32                          `cbor:"1,keyasint"`
	Created   uint64                          `cbor:"2,keyasint"`
	Changed   uint64                          `cbor:"3,keyasint"`
	Eager     bool                            `cbor:"4,keyasint,omitempty"`
	Expect    uint32                          `cbor:"5,keyasint,omitempty"`
	State     []byte                          `cbor:"6,keyasint"` // a byte a shard
	Owner     []byte                          `cbor:"7,keyasint"` // uint32, little-endian: slots
	Target    []byte                          `cbor:"8,keyasint"`
	Source    []byte                          `cbor:"9,keyasint"`
	Epoch     []byte                          `cbor:"10,keyasint"` // uint64, little-endian
	Granted   []byte                          `cbor:"11,keyasint"`
	ChangedAt []byte                          `cbor:"12,keyasint"`
	Decided   []byte                          `cbor:"13,keyasint"`
	Fenced    []byShard[uint64]               `cbor:"14,keyasint"`
	Handovers []byShard[[]protocol.SenderSeq] `cbor:"15,keyasint"`
	Pins      []byShard[sharding.NodeID]      `cbor:"16,keyasint"`
	Reasons   []byShard[string]               `cbor:"17,keyasint"`
	Decisions []decisionForm                  `cbor:"18,keyasint"`
	Strategy  strategyState                   `cbor:"19,keyasint"`
	Pass      pass                            `cbor:"20,keyasint"`
	Chain     []byte                          `cbor:"21,keyasint"` // as Epoch

	Persistence string `cbor:"22,keyasint,omitempty" since:"2"`
	Store       []byte `cbor:"23,keyasint,omitempty" since:"2"` // as Owner: numbers of stores

	Copies []byShard[protocol.Copies] `cbor:"24,keyasint,omitempty" since:"3"`

	Minimum minimum `cbor:"25,keyasint,omitzero" since:"5"`

	Service protocol.ServiceRecord `cbor:"26,keyasint,omitzero" since:"6"`

	Database sharding.Incarnation `cbor:"27,keyasint,omitzero" since:"6"`

	Usage usage `cbor:"28,keyasint,omitzero" since:"7"`

	Reshard resharding `cbor:"29,keyasint,omitzero" since:"8"`

	Rules rules `cbor:"30,keyasint,omitzero" since:"9"`

	KeySeparator string `cbor:"31,keyasint,omitempty" since:"9"`

	Backups Backups `cbor:"32,keyasint,omitzero" since:"10"`

	Projections protocol.Projections `cbor:"33,keyasint,omitzero" since:"10"`

	LostAt uint64 `cbor:"36,keyasint,omitempty" since:"11"`

	ExternalState bool `cbor:"40,keyasint,omitempty" since:"11"`

	Workers  *workerState     `cbor:"41,keyasint,omitempty" since:"13"`
	Items    []byShard[*Item] `cbor:"42,keyasint,omitempty" since:"14"`
	Starting []uint32         `cbor:"43,keyasint,omitempty" since:"14"`

	Measured []metricForm `cbor:"44,keyasint,omitempty" since:"15"`
}

// byShard is an element of a map from shards, which snapshots store as a sorted list.
type byShard[V any] struct {
	Shard uint32 `cbor:"0,keyasint"`
	Value V      `cbor:"1,keyasint"`
}

func listByShard[V any](m map[uint32]V) (list []byShard[V]) {
	for _, i := range sortedKeys(m) {
		list = append(list, byShard[V]{i, m[i]})
	}
	return list
}

func fillByShard[V any](t *Type, m map[uint32]V, list []byShard[V]) error {
	for _, x := range list {
		if x.Shard >= t.numShards {
			return fmt.Errorf("shard %d of %d", x.Shard, t.numShards)
		}
		m[x.Shard] = x.Value
	}
	return nil
}

type decisionForm struct {
	Index    uint64            `cbor:"0,keyasint"`
	Decision protocol.Decision `cbor:"1,keyasint"`
}

var (
	snapshotEnc = func() cbor.EncMode {
		m, err := cbor.EncOptions{
			Sort:          cbor.SortCoreDeterministic,
			NilContainers: cbor.NilContainerAsEmpty,
			IndefLength:   cbor.IndefLengthForbidden,
		}.EncMode()
		if err != nil {
			panic(err) // options are constants
		}
		return m
	}()
	snapshotDec = func() cbor.DecMode {
		m, err := cbor.DecOptions{
			DupMapKey:        cbor.DupMapKeyEnforcedAPF,
			IndefLength:      cbor.IndefLengthForbidden,
			MaxArrayElements: sharding.MaxShards,
			MaxNestedLevels:  12,
		}.DecMode()
		if err != nil {
			panic(err)
		}
		return m
	}()
)

// Snapshot returns the state's bytes.
func (s *State) Snapshot() ([]byte, error) {
	f := snapshotForm{
		V:          s.version,
		Activated:  s.activated,
		Index:      s.index,
		Term:       s.term,
		Now:        s.now,
		Revision:   s.revision,
		Created:    s.created,
		ClusterID:  s.clusterID,
		Label:      s.label,
		BaseEpoch:  s.baseEpoch,
		Restoring:  s.restoring,
		Held:       s.held,
		Backups:    s.backups,
		Settings:   s.settings,
		LongestTTL: s.longestTTL,
		Paused:     s.paused,
		Gone:       s.gone,
		GoneFrom:   s.goneFrom,
		Servers:    s.servers,
		Drops:      s.drops,
		Drained:    s.drained,
		Slots:      make([]slotForm, len(s.slots)),

		LeaseVoters: s.leaseVoters,
	}
	for i, sl := range s.slots {
		f.Slots[i].Member = sl.member
		if r := sl.reg; r != nil {
			f.Slots[i] = slotForm{sl.member, r.index, r.changed, r.Info, r.regions, r.Draining, r.Ends, r.drainingTypes,
				r.Conditions, r.workerLease}
		}
	}
	for _, at := range s.stores {
		f.Stores = append(f.Stores,
			storeForm{at.ID, at.Node, at.lost, at.count, slices.Clone(at.history), at.labels, at.abandoned})
	}
	for _, t := range s.types {
		f.Types = append(f.Types, t.form())
	}
	// a server of an older release would lose it, and part from the others
	if _, had := protocol.Trim(snapshotFields, s.version, &f); had != "" {
		return nil, fmt.Errorf("encode snapshot of the shard map: %s has a value under version %d: %w", had,
			s.version, protocol.ErrInactive)
	}
	b, err := snapshotEnc.Marshal(&f)
	if err != nil {
		return nil, fmt.Errorf("encode snapshot of the shard map: %w", err)
	}
	return b, nil
}

func (t *Type) form() typeForm {
	f := typeForm{
		Name:      t.name,
		NumShards: t.numShards,
		Created:   t.created,
		Changed:   t.changed,
		Eager:     t.eager,
		Expect:    t.expect,
		State:     make([]byte, len(t.state)),
		Owner:     pack32(t.owner),
		Target:    pack32(t.target),
		Source:    pack32(t.source),
		Epoch:     pack64(t.epoch),
		Chain:     pack64(t.chain),
		Granted:   pack64(t.granted),
		ChangedAt: pack64(t.changedAt),
		Decided:   pack64(t.decided),
		Strategy:  t.strategy,
		Pass:      t.pass,
		Fenced:    listByShard(t.fenced),
		Handovers: listByShard(t.handovers),
		Pins:      listByShard(t.pins),
		Reasons:   listByShard(t.reasons),

		ExternalState: t.externalState,
		Workers:       t.workers,
		Starting:      sortedKeys(t.starting),
		Measured:      metricForms(t),

		Persistence: t.persistence,
		Database:    t.database,
		Minimum:     t.minimum,
		Service:     t.service,
		Projections: t.projections,
		LostAt:      t.lostAt,
		Usage:       t.usage,
		Backups:     t.backups,
		Reshard:     t.reshard,
		Rules:       t.rules.clone(),

		KeySeparator: t.separator,
	}
	if t.store != nil {
		f.Store = pack32(t.store)
	}
	for i, st := range t.state {
		f.State[i] = byte(st)
	}
	for i, it := range t.items {
		if it != nil {
			f.Items = append(f.Items, byShard[*Item]{uint32(i), it})
		}
	}
	for _, i := range t.replicatedShards() {
		f.Copies = append(f.Copies, byShard[protocol.Copies]{i, *t.copies[i]})
	}
	for _, i := range sortedKeys(t.decisions) {
		f.Decisions = append(f.Decisions, decisionForm{i, t.decisions[i].Decision})
	}
	return f
}

// Restore replaces the state by a snapshot's; on an error the state is as before.
func (s *State) Restore(b []byte) error {
	var f snapshotForm
	if err := snapshotDec.Unmarshal(b, &f); err != nil {
		return fmt.Errorf("decode snapshot of the shard map: %w", err)
	}
	if err := protocol.Readable(f.V); err != nil {
		return fmt.Errorf("snapshot of the shard map: %w", err)
	}
	n := NewState(s.off)
	n.index, n.term, n.now, n.revision, n.created, n.clusterID = f.Index, f.Term, f.Now, f.Revision, f.Created,
		f.ClusterID
	n.label, n.baseEpoch, n.settings, n.longestTTL, n.paused = f.Label, f.BaseEpoch, f.Settings, f.LongestTTL, f.Paused
	n.restoring, n.drops, n.leaseVoters = f.Restoring, f.Drops, f.LeaseVoters
	n.backups, n.drained = f.Backups, f.Drained
	n.held, n.gone = f.Held, f.Gone
	n.goneFrom, n.servers, n.version, n.activated = f.GoneFrom, f.Servers, f.V, f.Activated
	for i, at := range f.Stores {
		n.stores = append(n.stores, Store{
			ID: at.ID, Node: at.Node, count: at.Count, lost: at.Lost, abandoned: at.Abandoned, history: at.History,
			labels: at.Labels,
		})
		n.numbers[at.ID] = uint32(i) + 1
	}
	if len(f.Slots) == 0 {
		return fmt.Errorf("snapshot of the shard map: no slots")
	}
	n.slots = make([]slot, len(f.Slots))
	for i, sl := range f.Slots {
		n.slots[i].member = sl.Member
		if sl.Registered != 0 {
			n.slots[i].reg = &Registration{sl.Registered, sl.Changed, sl.Info, sl.Regions, sl.Draining, sl.Ends,
				sl.DrainingTypes, sl.Conditions, sl.WorkerLease}
		}
		if i > 0 {
			n.lookup[sl.Member] = uint32(i)
		}
	}
	for i := range f.Types {
		t, err := f.Types[i].restore(uint32(len(n.slots)), uint32(len(n.stores)))
		if err != nil {
			return fmt.Errorf("snapshot of the shard map: type %q: %w", f.Types[i].Name, err)
		}
		if i > 0 && n.types[i-1].name >= t.name {
			return fmt.Errorf("snapshot of the shard map: type %q is not in its place", t.name)
		}
		t.cluster, n.types = n, append(n.types, t)
		for i := range t.state {
			t.recount(uint32(i))
		}
		t.currentIndex()
	}
	if err := n.indexWorkers(); err != nil {
		return fmt.Errorf("snapshot of the shard map: %w", err)
	}
	*s = *n
	for _, t := range s.types {
		t.cluster = s
	}
	return nil
}

func (f *typeForm) restore(slots, stores uint32) (*Type, error) {
	if f.NumShards == 0 || f.NumShards > sharding.MaxShards || len(f.State) != int(f.NumShards) {
		return nil, fmt.Errorf("%d shards with %d states", f.NumShards, len(f.State))
	}
	t := newType(f.Name, f.NumShards, f.Created)
	t.changed, t.eager, t.expect = f.Changed, f.Eager, f.Expect
	t.recentFrom = f.Changed
	t.minimum, t.service, t.projections, t.lostAt = f.Minimum, f.Service, f.Projections, f.LostAt
	t.database, t.usage, t.separator = f.Database, f.Usage, f.KeySeparator
	t.backups = f.Backups
	t.externalState, t.workers = f.ExternalState, f.Workers
	t.persistence = f.Persistence
	if t.persistence == protocol.PersistEmbedded {
		t.store = make([]uint32, t.numShards)
	}
	for i, st := range f.State {
		t.state[i] = protocol.ShardState(st)
	}
	for _, c := range []struct {
		name string
		from []byte
		to   []uint32
		most uint32
	}{
		{"owners", f.Owner, t.owner, slots},
		{"targets", f.Target, t.target, slots},
		{"sources", f.Source, t.source, slots},
		{"stores", f.Store, t.store, stores + 1},
	} {
		if len(c.from) != 4*len(c.to) {
			return nil, fmt.Errorf("%d bytes of %s for %d shards", len(c.from), c.name, len(c.to))
		}
		for i := range c.to {
			c.to[i] = binary.LittleEndian.Uint32(c.from[4*i:])
			if c.to[i] >= c.most {
				return nil, fmt.Errorf("%s: number %d of %d", c.name, c.to[i], c.most)
			}
		}
	}
	for _, c := range []struct {
		name string
		from []byte
		set  func(i int, v uint64)
	}{
		{"epochs", f.Epoch, func(i int, v uint64) { t.epoch[i] = sharding.Epoch(v) }},
		{"chains", f.Chain, func(i int, v uint64) { t.chain[i] = sharding.Epoch(v) }},
		{"grants", f.Granted, func(i int, v uint64) { t.granted[i] = v }},
		{"changes", f.ChangedAt, func(i int, v uint64) { t.changedAt[i] = v }},
		{"decisions", f.Decided, func(i int, v uint64) { t.decided[i] = v }},
	} {
		if len(c.from) != 8*int(f.NumShards) {
			return nil, fmt.Errorf("%d bytes of %s for %d shards", len(c.from), c.name, f.NumShards)
		}
		for i := range t.state {
			c.set(i, binary.LittleEndian.Uint64(c.from[8*i:]))
		}
	}
	parsed, err := selector.ParseRules(f.Rules.require(), f.Rules.Prefer)
	t.rules, t.parsed = f.Rules, parsed
	err = cmp.Or(err, t.restoreResharding(f.Reshard), fillByShard(t, t.fenced, f.Fenced),
		fillByShard(t, t.handovers, f.Handovers), fillByShard(t, t.pins, f.Pins), fillByShard(t, t.reasons, f.Reasons))
	err = cmp.Or(err, t.restoreItems(f.Items), restoreMetrics(t, f.Measured))
	for _, i := range f.Starting {
		t.starting[i] = struct{}{}
	}
	for _, x := range f.Copies {
		if int(x.Shard) >= len(t.store) {
			return nil, fmt.Errorf("copies of shard %d, and %d shards keep state", x.Shard, len(t.store))
		}
		t.copies[x.Shard] = &x.Value
	}
	for _, x := range f.Decisions {
		t.decisions[x.Index] = &sharedDecision{Decision: x.Decision}
	}
	for _, d := range t.decided {
		if x := t.decisions[d]; x != nil {
			x.refs++
		}
	}
	t.strategy, t.pass = f.Strategy, f.Pass
	return t, err
}

func pack32(in []uint32) []byte {
	out := make([]byte, 4*len(in))
	for i, v := range in {
		binary.LittleEndian.PutUint32(out[4*i:], v)
	}
	return out
}

func pack64[T ~uint64](in []T) []byte {
	out := make([]byte, 8*len(in))
	for i, v := range in {
		binary.LittleEndian.PutUint64(out[8*i:], uint64(v))
	}
	return out
}
