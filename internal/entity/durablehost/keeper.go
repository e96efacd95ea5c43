package durablehost

import (
	"errors"
	"fmt"
	"hash/maphash"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/split"
	"github.com/droverhq/drover/sharding"
)

// CanHost reports whether package durable has made a kind.
func CanHost(k sharding.Kind) bool {
	_, ok := k.NewKeeper().(keeper.Keeper)
	return ok
}

// keeperHost is what an entity's code sees of its Host: its rows, and the settings of its type.
type keeperHost struct{ host *Host }

// Rows waits for all of the entity's records, including those of an earlier Host.
func (k keeperHost) Rows(from []byte, limit int) ([]sharding.Row, error) {
	h := k.host
	s, id := h.shard, h.mailbox.ID()
	log, err := s.Log.OpenServing(s.Context)
	if err != nil {
		return nil, NotStarted(err)
	}
	return entityRows(log.Rows(s.Context, max(h.last, s.Log.Uncommitted(id)), id, from, limit))
}

// CommittedRows does not wait. What was written before load is visible, because load has waited.
func (k keeperHost) CommittedRows(from []byte, limit int) ([]sharding.Row, error) {
	h, ctx := k.host, k.host.shard.Context
	log, err := h.shard.Log.Open(ctx)
	if err != nil {
		return nil, NotStarted(err)
	}
	return entityRows(log.Rows(ctx, 0, h.mailbox.ID(), from, limit))
}

// Row waits only for the latest write of its key. If it waited for all of the entity's records, a busy entity could
// handle just one request with a key per commit. What was written before load is visible, because load has waited.
func (k keeperHost) Row(key []byte) ([]byte, error) {
	h, ctx := k.host, k.host.shard.Context
	log, err := h.shard.Log.Open(ctx)
	if err != nil {
		return nil, NotStarted(err)
	}
	var after journal.Position
	hash := maphash.Bytes(seed, key)
	for _, r := range h.recent {
		if r.hash == hash {
			after = r.at
		}
	}
	read := log.Rows
	if lagging, ok := log.(journal.Lagging); ok {
		read = lagging.AppliedRows
	}
	rows, err := entityRows(read(ctx, after, h.mailbox.ID(), key, 1))
	return keeper.ValueOf(key, rows), err
}

func (k keeperHost) Generation() uint64          { return k.host.shard.Log.Generation() }
func (k keeperHost) History() time.Duration      { return k.host.shard.Type.History }
func (k keeperHost) CancelAttempt(number uint64) { k.host.outbox.cancel(number) }

// Only the test kit checks each turn (Audits), reports a change of state without an event (Unsaved), or simulates an
// older release of the program (Outdated). See keeper.Host.
func (keeperHost) Audits() bool   { return false }
func (keeperHost) Unsaved()       {}
func (keeperHost) Outdated() bool { return false }

func (k keeperHost) Projector() keeper.Projector {
	if k.host.projected == nil {
		return keeper.NoProjections{}
	}
	return k.host.projected
}

func (k keeperHost) LostAt() uint64 {
	if t := k.host.shard.Type; t.LostAt != nil {
		return t.LostAt(t.Name)
	}
	return 0
}

func (k keeperHost) Slow() bool {
	return time.Since(k.host.shard.Type.began)-k.host.clock.at > slowBatch
}

func (k keeperHost) DiskFull() bool {
	return reason.Of(k.host.shard.Log.Store().Refuses()) == reason.DiskFull
}

func (k keeperHost) Panicked(value any, stack []byte) {
	const what = "an entity panicked"
	t, text := k.host.shard.Type, fmt.Sprint(value)
	t.Panicked()
	ok, suppressed := t.Warnings.Pass(what + "|" + text[:min(len(text), 32)])
	if ok {
		k.host.logger().Error(what, "panic", text, "stack", string(stack), "repeated", suppressed)
	}
}

func entityRows(stored []journal.Row, err error) ([]sharding.Row, error) {
	if errors.Is(err, journal.ErrDamaged) {
		return nil, err // a retry cannot help
	}
	if err != nil {
		return nil, NotStarted(err)
	}
	rows := make([]sharding.Row, len(stored))
	for i, r := range stored {
		rows[i] = sharding.Row{Key: r.Key, Value: r.Value}
	}
	return rows, nil
}

// recentRow is a row that Row may be asked for, and that the store may not show yet.
type recentRow struct {
	hash uint64 // of its key
	at   journal.Position
}

type recentRows []recentRow

var seed = maphash.MakeSeed()

// add records the rows of the record at a position, and drops those that the store shows by now.
func (r *recentRows) add(log journal.Log, rows []sharding.Row, at journal.Position) {
	if len(*r) > 0 {
		upTo := applied(log)
		if i := slices.IndexFunc(*r, func(row recentRow) bool { return row.at > upTo }); i >= 0 {
			*r = (*r)[i:]
		} else {
			*r = nil
		}
	}
	for _, row := range rows {
		if row.Value != nil && keeper.OnDemand(row.Key) { // OnDemand: Row may be called with this key
			*r = append(*r, recentRow{maphash.Bytes(seed, row.Key), at})
		}
	}
}

// appendHistoryFirst appends the rows of an outcome that is too large for one record because of its state history. The
// history goes first, with the new timers, which make it expire even if the last record is lost.
func (h *Host) appendHistoryFirst(log journal.Log, rows []journal.Row, traces []string) error {
	var ahead, rest []journal.Row
	for _, r := range rows {
		if r.Entity == "" && r.Value != nil && !split.IsProjection(r) || r.Entity != "" && keeper.IsHistory(r.Key) {
			ahead = append(ahead, r)
		} else {
			rest = append(rest, r)
		}
	}
	if _, err := journal.CheckRows(rest); err != nil {
		return err
	}
	for len(ahead) > 0 {
		n := len(ahead)
		for _, err := journal.CheckRows(ahead); err != nil && n > 1; _, err = journal.CheckRows(ahead[:n]) {
			n--
		}
		if err := h.append(log, ahead[:n:n]); err != nil {
			return err
		}
		ahead = ahead[n:]
	}
	return h.append(log, rest, traces...)
}
