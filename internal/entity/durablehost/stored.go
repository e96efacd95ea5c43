package durablehost

import (
	"bytes"
	"context"

	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/sharding"
)

// This file lists entities and reports their changes, whether or not they are in memory.

// Stored is an entity that has rows.
type Stored struct {
	Shard    sharding.ShardID
	ID       string
	HasState bool // false after a deletion, which leaves some rows
	Version  int  // of its state, if that was asked for; 0: unknown
	// Row is the value of the state's row, without its deltas. Only the first entities with a Version have it.
	Row []byte
}

// List is Type.List for the shard, and sees every change that was acknowledged before the call. It calls acquire if
// the store may not show all of those yet.
func (s *Shard) List(ctx context.Context, q journal.Listing, acquire func() (*shardlog.Handle, error)) (
	[]Stored, error,
) {
	q.First, q.Last = s.ID, s.ID
	store := s.Log.Store()
	applying, ok := store.(journal.Applying)
	if !ok {
		return s.Type.List(ctx, store, q)
	}
	// Opening a log costs a write on each replica, so a shard that has nothing to list is not opened.
	if !applying.Behind(journal.Place{Type: s.Type.Name, Shard: s.ID}) {
		first := q
		first.Limit = 1
		if found, err := s.Type.List(ctx, store, first); err != nil || len(found) == 0 {
			return nil, err
		}
	}
	h, err := acquire()
	if err != nil {
		return nil, err
	}
	defer h.Close()
	if _, err := h.Journal().Rows(ctx, 0, "", nil, 1); err != nil { // waits until all that is durable is applied
		return nil, err
	}
	return s.Type.List(ctx, store, q)
}

// OmitDeleted is the journal.Listing.Omit for callers of List that need only the entities with a state.
func OmitDeleted(meta []byte) bool { return !keeper.HasEvents(meta) }

// List returns the entities that have rows, and wakes none. It sets the type and the keys of q itself. If q.Fetch is
// keeper.StateKey, it also reads the versions of the states, and ignores events.
func (t *Type) List(ctx context.Context, store journal.Store, q journal.Listing) ([]Stored, error) {
	versions := string(q.Fetch) == keeper.StateKey
	// The query tests whether each entity has a state row (Probe), and reads the row of its metadata (Fetch).
	q.Type, q.Probe, q.Fetch = t.Name, []byte(keeper.StateKey), []byte(keeper.MetaKey)
	if versions {
		return t.listVersions(ctx, store, q)
	}
	found, err := store.List(ctx, q)
	if len(found) == 0 {
		return nil, err
	}
	out := make([]Stored, len(found))
	for i, e := range found {
		out[i] = Stored{Shard: e.Shard, ID: e.ID, HasState: e.Probed || keeper.HasEvents(e.Fetched)}
	}
	return out, err
}

// statesAtOnce bounds the states that listVersions reads at once, and rowBytes those that it returns.
const statesAtOnce, rowBytes = 64, 2 << 20

func (t *Type) listVersions(ctx context.Context, store journal.Store, q journal.Listing) (out []Stored, _ error) {
	q.Fetch, q.Probe, q.Omit = []byte(keeper.StateKey), keeper.Successor([]byte(keeper.StateKey)), nil
	size := 0
	for limit := q.Limit; len(out) < limit; {
		q.Limit = min(limit-len(out), statesAtOnce)
		found, err := store.List(ctx, q)
		for _, e := range found {
			s := Stored{e.Shard, e.ID, e.Fetched != nil, keeper.VersionIn(e.Fetched, t.Service != nil), nil}
			size += len(e.Fetched)
			if size <= rowBytes {
				s.Row = e.Fetched
			}
			out = append(out, s)
			q.First, q.After = e.Shard, e.ID
		}
		if err != nil || len(found) < q.Limit {
			return out, err
		}
	}
	return out, nil
}

// WakeAll wakes every entity that has a state or an alarm; see shardlog.Log.WakeAll.
func (s *Shard) WakeAll(capacity func() int) (full bool) { return s.Log.WakeAll(capacity, s.listLive) }

// listLive is a shardlog.Lister. It leaves out deleted entities, which would only fill the memory.
func (s *Shard) listLive(log journal.Log, after string, limit int) (ids []string, last string, err error) {
	q := journal.Listing{First: s.ID, Last: s.ID, After: after, Limit: limit}
	found, err := s.Type.List(s.Context, s.Log.Store(), q)
	if err != nil {
		return nil, "", err
	}
	for _, e := range found {
		var first []journal.Row // alarms precede all other rows
		if !e.HasState {
			first, err = log.Rows(s.Context, 0, e.ID, nil, 1)
		}
		if err != nil {
			break
		}
		if e.HasState || len(first) > 0 && bytes.HasPrefix(first[0].Key, []byte(keeper.AlarmPrefix)) {
			ids = append(ids, e.ID)
		}
		last = e.ID
	}
	return ids, last, err
}

// Subscribe calls notify(false) whenever an entity has appended a record. That is before the commit: a read that is
// sent then waits for it. It calls notify(true) once this generation of the shard has ended, after which changes go
// unreported. notify must not block, and may still be called while cancel runs.
func (s *Shard) Subscribe(entity string, notify func(ended bool)) (cancel func(), err error) {
	unsubscribe := s.Log.Subscribers.Add(entity, s.Status.Serves, notify)
	if unsubscribe == nil {
		return nil, shardlog.ErrNotHere
	}
	stop := context.AfterFunc(s.Context, func() { notify(true) })
	forgetCode := func() {}
	// Subscribers hear of the replacement of a service's code as they do of a record.
	if code, ok := s.Type.Service.(interface {
		OnChange(notify func()) (cancel func())
	}); ok {
		forgetCode = code.OnChange(func() { notify(false) })
	}
	return func() {
		stop()
		forgetCode()
		unsubscribe()
	}, nil
}
