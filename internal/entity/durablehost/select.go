package durablehost

import (
	"slices"

	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// A turn reads the entries of collections without waiting for a commit, or an entity could change an entry only once
// per commit. So the host keeps such rows from their append until the store shows them. What was written before the
// load is visible, because the load has waited.

// unapplied has the rows of collections that the store may not show yet.
type unapplied struct {
	overlay keeper.Overlay
	latest  map[string]journal.Position // of each key in overlay
	records []unappliedRecord           // oldest first
	bytes   int
}

type unappliedRecord struct {
	at    journal.Position
	keys  [][]byte
	bytes int
}

// unappliedOverhead estimates the bytes that a row takes in memory besides its key and value.
const unappliedOverhead = 160

// maxUnapplied is by how many bytes an entity may run ahead of the store, as a long deletion would.
const maxUnapplied = 8 << 20

// Select implements keeper.Selector.
func (k keeperHost) Select(q keeper.Query) ([]sharding.Row, error) {
	h := k.host
	log, err := h.shard.Log.Open(h.shard.Context)
	if err != nil {
		return nil, NotStarted(err)
	}
	return h.pruneUnapplied(log).overlay.Select(appliedRows{h, log}, q)
}

type appliedRows struct {
	host *Host
	log  journal.Log
}

func (a appliedRows) Select(q keeper.Query) ([]sharding.Row, error) {
	return entityRows(a.log.Select(a.host.shard.Context, a.host.mailbox.ID(), journal.Query(q)))
}

// noteUnapplied follows the append of a record with these rows.
func (h *Host) noteUnapplied(log journal.Log, rows []sharding.Row) {
	selectable := func(r sharding.Row) bool { return keeper.Selectable(r.Key) }
	if h.unapplied == nil && !slices.ContainsFunc(rows, selectable) {
		return
	}
	u, record := h.pruneUnapplied(log), unappliedRecord{at: h.last}
	if u.latest == nil {
		u.latest = map[string]journal.Position{}
	}
	for _, r := range rows {
		if keeper.Selectable(r.Key) {
			u.overlay.Write(r)
			u.latest[string(r.Key)] = record.at
			record.keys = append(record.keys, r.Key)
			record.bytes += 2*len(r.Key) + len(r.Value) + unappliedOverhead
		}
	}
	u.records, u.bytes = append(u.records, record), u.bytes+record.bytes
	if n := len(u.records); u.bytes > maxUnapplied && n > 1 {
		// The read waits for the previous record. If it fails, so does the next append, or the commit of this one.
		_, _ = log.Rows(h.shard.Context, u.records[n-2].at, h.mailbox.ID(), []byte(keeper.MetaKey), 1)
		h.pruneUnapplied(log)
	}
}

// pruneUnapplied drops the rows that the store shows by now, and returns the rest.
func (h *Host) pruneUnapplied(log journal.Log) *unapplied {
	if h.unapplied == nil {
		h.unapplied = &unapplied{}
	}
	u := h.unapplied
	if len(u.records) == 0 {
		return u
	}
	for upTo := applied(log); len(u.records) > 0 && u.records[0].at <= upTo; u.records = u.records[1:] {
		for _, key := range u.records[0].keys {
			if u.latest[string(key)] == u.records[0].at {
				delete(u.latest, string(key))
				u.overlay.Forget(key)
			}
		}
		u.bytes -= u.records[0].bytes
		u.records[0] = unappliedRecord{}
	}
	if len(u.records) == 0 {
		u.records, u.latest = nil, nil
	}
	return u
}

// applied returns the position up to which a log's reads show all records without waiting.
func applied(log journal.Log) journal.Position {
	if lagging, ok := log.(journal.Lagging); ok {
		return lagging.Applied()
	}
	return log.Durable()
}
