package projection

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/base/iolock"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/internal/storage/split"
	"github.com/droverhq/drover/sharding"
)

// Owner runs the entities of a shard.
type Owner interface {
	shardlog.Owner
	// Serves reports whether an entity has not left the shard in a split.
	Serves(id string) bool
	// ReadLog reads an entity's log from the store, and waits for no commit.
	ReadLog(ctx context.Context, log journal.Log, id string, q keeper.LogQuery) (keeper.LogPage, error)
}

// Shard has the projections of one generation of a shard.
type Shard struct {
	typ   *Type
	id    sharding.ShardID
	log   *shardlog.Log
	owner Owner
	ctx   context.Context // ends with the shard

	// While a shard has no definition, its turns take no lock, and count themselves in unlocked instead.
	locking  atomic.Bool
	unlocked atomic.Int32

	appending iolock.Mutex
	state     atomic.Pointer[state] // nil until it is loaded; replaced under appending
	touched   map[item]struct{}     // by turns since a step of a build began, or nil; guarded by appending

	// By the number of an index, and guarded by appending.
	verdicts    map[uint64]verdict
	comparisons map[uint64][]*comparison // the latest in use is last

	exceptionWrites atomic.Uint64 // counts the records that have such a row, before their append
	exceptions      atomic.Pointer[exceptions]
	scans           sync.Map // has each open *scan as a key
	searches        sync.Map // a *search for each searchKey

	reindexed   atomic.Bool // reindex has finished
	reindexFrom []byte      // the key at which it continues; only work uses it

	working atomic.Bool           // a goroutine is in work, or work has failed within retryDelay
	failure atomic.Pointer[error] // of the latest step
}

// state is what the shard's log says of its projections. It is immutable.
type state struct {
	*Set
	progress
	backlogs []*backlog       // one for each of Feeds
	seals    uint64           // Log.Seals when it was read
	at       journal.Position // of the record that has led to it, or 0
}

func (st *state) isBuilt(d *Definition) bool { return slices.Contains(st.Built, d.Since) }

// NewShard returns the projections of a shard, and reads nothing yet.
func (t *Type) NewShard(ctx context.Context, id sharding.ShardID, log *shardlog.Log, owner Owner) *Shard {
	return &Shard{typ: t, id: id, log: log, owner: owner, ctx: ctx, comparisons: map[uint64][]*comparison{}}
}

// current returns nil if the state has to be loaded.
func (s *Shard) current() *state {
	if st := s.state.Load(); st != nil && st.seals == s.log.Seals() {
		return st
	}
	return nil
}

// Load reads the shard's definitions, unless they are known. It precedes the first turn. s may be nil.
func (s *Shard) Load(ctx context.Context) error {
	if s == nil || s.current() != nil {
		return nil
	}
	st := state{Set: s.typ.wanted.Load(), seals: s.log.Seals()}
	log, err := s.log.OpenServing(ctx)
	if err != nil {
		return err
	}
	s.appending.Lock()
	defer s.appending.Unlock()
	if s.current() != nil {
		return nil
	}
	if err := s.awaitApplied(ctx, log, s.log.Latest()); err != nil {
		return err
	}
	values, err := lookUp(ctx, log, "", split.ProgressKey, split.DefinitionsKey)
	if errors.Is(err, journal.ErrDamaged) && s.typ.unused.Load() {
		err = nil // the entities' own rows may be intact
	}
	if err == nil {
		err = st.decode(values[split.DefinitionsKey], values[split.ProgressKey])
	}
	if err != nil {
		return err
	}
	verdicts, err := readVerdicts(ctx, log, st.Indexes)
	if err == nil {
		s.verdicts = verdicts
		s.install(st)
	}
	return err
}

// decode reads the two rows. It keeps the Set if that has the same definitions.
func (st *state) decode(definitions, progress []byte) (err error) {
	var logged protocol.Projections
	if definitions != nil {
		err = cbor.Unmarshal(definitions, &logged)
	}
	if err == nil && progress != nil {
		err = cbor.Unmarshal(progress, &st.progress)
	}
	same := logged.Revision == st.Logged.Revision && (definitions == nil || logged.Cluster == st.Logged.Cluster)
	if err == nil && !same {
		st.Set, err = NewSet(logged)
	}
	return err
}

// install replaces the state, and opens and closes the backlogs of its feeds; s.appending is held.
func (s *Shard) install(next state) {
	var former []*backlog
	if st := s.state.Load(); st != nil {
		former = slices.Clone(st.backlogs)
	}
	next.backlogs = make([]*backlog, len(next.Feeds))
	for i, d := range next.Feeds {
		if k := slices.IndexFunc(former, func(b *backlog) bool { return b.sender.number == d.Number }); k >= 0 {
			next.backlogs[i] = former[k]
			former = slices.Delete(former, k, k+1)
		} else {
			next.backlogs[i] = s.newBacklog(d)
		}
	}
	for _, b := range former {
		b.close()
	}
	if !next.Empty() {
		s.locking.Store(true)
		s.typ.start()
	}
	s.state.Store(&next)
}

// awaitApplied returns once Select shows the records up to a position.
func (s *Shard) awaitApplied(ctx context.Context, log journal.Log, at journal.Position) error {
	at = max(at, log.Durable())
	lagging, ok := log.(journal.Lagging)
	if !ok {
		return s.log.Wait(ctx, at)
	}
	if at > 0 && lagging.Applied() >= at {
		return nil
	}
	_, err := log.Rows(ctx, at, "", journal.Erase("").Key, 1) // after all rows, so it only waits
	if errors.Is(err, journal.ErrDamaged) {
		return nil // the caller's own read decides
	}
	return err
}

// acquire returns a handle of a shard that this node serves, with its state loaded.
func (s *Shard) acquire(ctx context.Context) (*shardlog.Handle, error) {
	if err := s.checkLease(ctx); err != nil || s.owner.Leaving() {
		return nil, shardlog.ErrNotHere
	}
	h, err := s.log.Acquire(ctx, shardlog.Request{Shard: s.id})
	if err != nil {
		return nil, err
	}
	if err := s.Load(ctx); err != nil {
		h.Close()
		return nil, err
	}
	return h, nil
}

func (s *Shard) checkLease(ctx context.Context) error {
	mayServe, _ := s.owner.AwaitLease(ctx)
	if !mayServe || s.owner.Ended() {
		return shardlog.ErrNotHere
	}
	return nil
}

// confirm returns once all that was read is committed, if the node still serves the shard then.
func (s *Shard) confirm(ctx context.Context) error {
	seen, err := s.log.LatestVisible(ctx)
	if err == nil {
		err = s.log.Wait(ctx, seen)
	}
	if err != nil {
		return err
	}
	return s.checkLease(ctx)
}

func (s *Shard) share() Share { return ShareOf(s.typ.cfg.Layout(), s.id) }
