package projection

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"github.com/fxamacker/cbor/v2"
	"golang.org/x/sync/errgroup"

	"github.com/droverhq/drover/internal/base/iolock"
	"github.com/droverhq/drover/internal/data/collection"
	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/internal/service/contract"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// An index has what is stored, whereas reads show what the code makes of that. An entity is outdated if the two differ
// in a field of the index. Only a candidate can be: a state that has an older version or lacks such a field, and an
// entry if the code is past version 1. So a query has its shard searched for candidates, which the code upgrades
// without storing the result. Rewriting them instead would end the time in which older code can read them.
//
// A search that finds nothing leaves a verdict. From cluster version 14 that is also a row, so that a new owner need
// not search again. A turn that writes a candidate deletes the verdict in its own record, unless it has run the code
// that the verdict is about.

// probeTimeout bounds the call that learns the release of a service.
const probeTimeout = time.Second

var (
	errCodeUnknown = errors.New("the service has not answered yet, so its defaults and upgrades are unknown")
	errCodeChanged = errors.New("the stored states are being compared with the code, and one of them has changed")
)

// verdict says that no entity of a shard is outdated in one index.
type verdict struct {
	Version int    `cbor:"0,keyasint"`
	Release string `cbor:"1,keyasint,omitempty"`
	// Candidates is set if there are any among the states. Otherwise the verdict holds for each release of Version.
	Candidates bool `cbor:"2,keyasint,omitempty"`

	stored bool // the shard has its row
}

func verdictKey(number uint64) []byte { return rowKey(number, sectionVerdict, nil, "", "") }

// readVerdicts returns the stored verdicts, by the number of their index.
func readVerdicts(ctx context.Context, log journal.Reader, indexes []*Definition) (map[uint64]verdict, error) {
	verdicts := map[uint64]verdict{}
	for _, d := range indexes {
		key := string(verdictKey(d.Number))
		values, err := lookUp(ctx, log, "", key)
		if err != nil {
			return nil, err
		}
		if v := (verdict{stored: true}); values[key] != nil {
			_ = cbor.Unmarshal(values[key], &v) // version 0 matches no code
			verdicts[d.Number] = v
		}
	}
	return verdicts, nil
}

// code identifies the code of a type, for one query.
type code struct {
	version int           // 0: unknown
	release func() string // may call the service
}

// presentCode returns the code that has answered last, if the service does not answer now.
func (t *Type) presentCode(ctx context.Context) code {
	if t.source == nil {
		return code{}
	} else if t.cfg.Service == nil {
		return code{t.source.StateVersion(), t.source.Schema}
	}
	describing, cancel := context.WithTimeout(ctx, tick)
	defer cancel()
	if d, err := t.cfg.Service.Describe(describing); err == nil {
		t.lastVersion.Store(int64(d.Version))
	}
	var mu iolock.Mutex
	var release *string
	return code{int(t.lastVersion.Load()), func() string {
		mu.Lock()
		defer mu.Unlock()
		if release == nil {
			release = new(t.probeRelease(ctx))
		}
		return *release
	}}
}

// probeRelease runs a turn, because code without a name for its release sends a hash of itself only with outcomes.
func (t *Type) probeRelease(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if result, err := t.cfg.Service.Turns(ctx, contract.CheckOf("probe", 0, nil)); err == nil {
		t.lastRelease.Store(result.Release)
	}
	release, _ := t.lastRelease.Load().(string)
	return release
}

// comparison is the search for an outdated entity in one index of a shard.
type comparison struct {
	search
	shard   *Shard
	index   *Definition
	version int
	release string
	seals   uint64

	candidates  atomic.Bool // see verdict.Candidates
	keepsValues atomic.Bool // the code has no upgrade for the entries of the index
	discarded   atomic.Bool

	pending []*pendingEntity // up to the cursor; only the search's run uses it
}

// pendingEntity is an entity that has yet to be compared.
type pendingEntity struct {
	id             string
	from           []byte // the key of the next entry's row, or nil
	done, outdated bool
}

// findOutdated returns the ID of an outdated entity, or "".
func (s *Shard) findOutdated(ctx context.Context, number uint64, now code) (string, error) {
	st := s.state.Load()
	d := st.numbered(number)
	switch {
	case d == nil:
		return "", errBuilding
	case now.version == 0:
		return "", errCodeUnknown
	case d.On != "" && now.version == 1:
		return "", nil
	}
	s.appending.Lock()
	v := s.verdicts[number]
	s.appending.Unlock()
	if v.Version == now.version && (!v.Candidates || v.Release == now.release()) {
		return "", nil
	}
	release := now.release()
	s.appending.Lock()
	c := s.comparisons[number]
	if c == nil || c.version != now.version || c.release != release || c.seals != st.seals {
		s.discardComparison(number)
		c = &comparison{shard: s, index: d, version: now.version, release: release, seals: st.seals}
		c.step = c.advance
		s.comparisons[number] = c
	}
	s.appending.Unlock()
	return c.await(ctx, s)
}

// discardComparison ends the search in an index, if there is one; s.appending is held.
func (s *Shard) discardComparison(number uint64) {
	if c := s.comparisons[number]; c != nil {
		c.discarded.Store(true)
		delete(s.comparisons, number)
	}
}

// advance is a searchStep. It takes a step for each of some entities at once, so that their calls are batched.
func (c *comparison) advance(ctx context.Context, log journal.Log, cursor string) (next, found string, _ error) {
	if c.discarded.Load() {
		return "", "", errCodeChanged
	}
	if len(c.pending) == 0 {
		ids, err := log.Entities(ctx, cursor, searchEntities)
		if err != nil {
			return "", "", err
		} else if len(ids) == 0 {
			return "", "", c.conclude(log)
		}
		for _, id := range ids {
			c.pending, cursor = append(c.pending, &pendingEntity{id: id}), id
		}
	}
	isOutdated := func(p *pendingEntity) bool { return p.outdated }
	batch := c.pending
	if i := slices.IndexFunc(batch, isOutdated); i >= 0 {
		batch = batch[i : i+1] // each query asks again, and one is enough to fail it
	}
	var calls errgroup.Group
	var errRead error
	for _, p := range batch {
		var s *sample
		s, errRead = c.read(ctx, log, p)
		if errRead != nil {
			break
		} else if s != nil {
			calls.Go(func() error { return c.compare(ctx, p, s) })
		}
	}
	err := cmp.Or(calls.Wait(), errRead)
	if err != nil {
		return "", "", err
	}
	cursor = max(cursor, c.pending[len(c.pending)-1].id)
	if i := slices.IndexFunc(batch, isOutdated); i >= 0 {
		found = batch[i].id
	}
	if found != "" && !c.shard.owner.Serves(found) {
		return "", "", errDeparted
	}
	c.pending = slices.DeleteFunc(c.pending, func(p *pendingEntity) bool { return p.done })
	return cursor, found, nil
}

// sample is a candidate: a state and, for an index of a collection, the next entries.
type sample struct {
	row     []byte
	state   []byte // as JSON
	version int
	entries []contract.Item
	next    []byte // see pendingEntity.from; nil after the last entry
}

// read returns nil, and marks the entity as done, unless it is a candidate.
func (c *comparison) read(ctx context.Context, log journal.Log, p *pendingEntity) (*sample, error) {
	t, d := c.shard.typ, c.index
	e, err := readEntity(ctx, log, p.id)
	if err != nil {
		return nil, err
	}
	s := &sample{row: e.state, version: keeper.VersionIn(e.state, t.cfg.Service != nil)}
	s.state = t.source.IndexedJSON(keeper.StateIn(e.state))
	readable := s.state != nil && s.version > 0 && s.version <= c.version
	if readable && d.On != "" && !c.keepsValues.Load() {
		q := between(collection.RowKey(d.On, ""), []byte(keeper.EntryPrefix+d.On+"\x01"), sampleEntries)
		q.Bytes = sampleBytes
		if p.from != nil {
			q.From = p.from
		}
		rows, err := log.Select(ctx, p.id, q)
		if err != nil {
			return nil, err
		}
		for _, r := range rows {
			entry, _ := collection.EntryIn(sharding.Row{Key: r.Key, Value: r.Value})
			s.entries = append(s.entries, contract.Item{Key: entry.Key, Value: entry.Value})
		}
		if q.Full(len(rows), sizeOf(rows)) {
			s.next = keeper.Successor(rows[len(rows)-1].Key)
		}
	}
	if !readable || len(s.entries) == 0 && s.version == c.version && (d.On != "" || !d.Index.Lacks(s.state)) {
		p.done, p.outdated = true, false
		return nil, nil
	}
	if d.On == "" {
		c.candidates.Store(true)
	}
	return s, nil
}

// compare records in p what the code makes of a sample. An older state that it cannot upgrade counts as outdated.
func (c *comparison) compare(ctx context.Context, p *pendingEntity, s *sample) error {
	u, err := c.upgrade(ctx, p.id, s)
	if err != nil {
		return err
	}
	differs := func(stored, upgraded []byte) bool {
		was, _ := c.index.Index.Entries(stored)
		is, _ := c.index.Index.Entries(upgraded)
		return !reflect.DeepEqual(was.Keys, is.Keys) || len(is.Keys) > 0 && !bytes.Equal(was.Shown, is.Shown)
	}
	p.outdated = u.Failed && s.version < c.version || c.index.On == "" && u.State != nil && differs(s.state, u.State)
	for _, w := range u.Writes {
		var stored []byte
		if i := slices.IndexFunc(s.entries, func(e contract.Item) bool { return e.Key == w.Key }); i >= 0 {
			stored = s.entries[i].Value
		}
		p.outdated = p.outdated || w.Collection == c.index.On && differs(stored, w.Value)
	}
	if !u.Failed && !slices.Contains(u.Collections, c.index.On) {
		c.keepsValues.Store(true)
	}
	if !p.outdated {
		p.from, p.done = s.next, s.next == nil
	}
	return nil
}

// upgrade has the code take one step of drover entity upgrade, and stores nothing.
func (c *comparison) upgrade(ctx context.Context, id string, s *sample) (u keeper.Upgrading, _ error) {
	t, on := c.shard.typ, c.index.On
	if t.cfg.Service == nil {
		return t.source.Upgrade(s.row, on, s.entries), nil
	}
	e, step := contract.CheckOf(id, s.version, s.state), contract.UpgradeStep{Keys: []string{}}
	if len(s.entries) > 0 {
		step.Collection = on
		e.Collections = map[string]*contract.Collection{on: {Count: len(s.entries), Entries: s.entries}}
	}
	for _, entry := range s.entries {
		step.Keys = append(step.Keys, entry.Key)
	}
	message, _ := json.Marshal(step) // it has only strings
	e.Turns[0] = contract.Turn{Answer: contract.UpgradeAnswer, Message: message, Now: t.cfg.Wall().UnixMilli()}
	result, err := t.cfg.Service.Turns(ctx, e)
	switch {
	case err != nil:
		return u, fmt.Errorf("the stored states cannot be compared with the code: %w", err)
	case len(result.Turns) == 0 || json.Unmarshal(result.Turns[0].Reply, &u.Collections) != nil:
		return keeper.Upgrading{Failed: true}, nil
	case result.Release != c.release:
		return u, errCodeChanged
	}
	u.State, u.Writes = result.State, result.Turns[0].Writes
	return u, nil
}

// conclude records the verdict, unless a turn has discarded the search.
func (c *comparison) conclude(log journal.Log) error {
	s, number := c.shard, c.index.Number
	return s.log.UnlessSealed(c.seals, func() error {
		s.appending.Lock()
		defer s.appending.Unlock()
		if s.comparisons[number] != c || s.state.Load().numbered(number) == nil {
			return nil
		}
		v := verdict{c.version, c.release, c.candidates.Load(), s.verdicts[number].stored}
		if s.typ.supports(protocol.VersionOfSafeDefaults) {
			_, err := s.log.Append(log, []journal.Row{encodedRow(string(verdictKey(number)), v)})
			v.stored = v.stored || err == nil // without the row, only the next owner has to search again
		}
		s.verdicts[number] = v
		delete(s.comparisons, number)
		return nil
	})
}

// refutedVerdicts returns the numbers of the indexes whose verdicts the turn may make wrong, and discards such
// searches; s.appending is held.
func (t *Turn) refutedVerdicts(st *state) (numbers []uint64) {
	s, changes := t.shard, &t.changes
	for _, d := range st.Indexes {
		if v, has := s.verdicts[d.Number]; has && t.writesCandidate(d, v.Version) {
			if !v.Candidates || !changes.ByCode || changes.Release != v.Release {
				numbers = append(numbers, d.Number)
			}
		}
		if c := s.comparisons[d.Number]; c != nil && t.writesCandidate(d, c.version) {
			c.candidates.Store(true)
			if d.On != "" || !changes.ByCode || changes.Release != c.release {
				s.discardComparison(d.Number)
			}
		}
	}
	return numbers
}

// writesCandidate reports whether the turn stores something that code of a version may read differently.
func (t *Turn) writesCandidate(d *Definition, version int) bool {
	c := &t.changes
	if c.StateChanged && len(c.State) > 0 && (c.Version < version || d.On == "" && d.Index.Lacks(t.jsonOf(c.State))) {
		return true
	}
	return (!c.ByCode || c.Version < version) && slices.ContainsFunc(c.Entries, func(e keeper.EntryChange) bool {
		return e.Collection == d.On && e.Value != nil
	})
}
