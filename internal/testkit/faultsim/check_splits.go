package faultsim

import (
	"encoding/hex"
	"fmt"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/internal/storage/split"
	"github.com/droverhq/drover/sharding"
)

// The invariants of resharding:
//
//   - I30: only the shard that the log names serves an entity, and the entity's epoch never decreases.
//   - I31: that shard has rows which the entity once had, and all its acknowledged writes. No row is deleted before
//     the child is durably live, and none stays in the parent.
//   - I32: each reshard completes after the faults, and without faults no message is refused or lost.

// version is the state of an entity after one write.
type version struct {
	depth  int
	before *version
}

func (v *version) follows(earlier *version) bool {
	for v.depth > earlier.depth {
		v = v.before
	}
	return v == earlier
}

type entityHistory struct {
	last     generation          // that has begun a message or an alarm
	versions map[string]*version // by their rows
	acked    *version
	// lost is set when an operator or a disk has lost the shard's state, until a write is acknowledged again.
	lost bool
}

func (w *world) historyOf(entity string) *entityHistory {
	e := w.splits.entities[entity]
	if e == nil {
		empty := &version{}
		e = &entityHistory{versions: map[string]*version{"": empty}, acked: empty}
		w.splits.entities[entity] = e
	}
	return e
}

// String lists the keys and values.
func (t table) String() string {
	text := make([]byte, 0, 128)
	for _, row := range t {
		text = append(hex.AppendEncode(text, row.Key), '=')
		text = append(hex.AppendEncode(text, row.Value), ' ')
	}
	return string(text)
}

func (w *world) noteVersion(entity string, before, after table) {
	e := w.historyOf(entity)
	from := e.versions[before.String()]
	if from == nil { // judgeRows has accepted it, or has failed
		from = &version{}
	}
	e.versions[after.String()] = &version{depth: from.depth + 1, before: from}
}

// judgeServing judges a shard that begins a message or an alarm.
func (w *world) judgeServing(r *shardRun, entity string) {
	if !w.opts.reshard {
		return
	}
	e, now := w.historyOf(entity), generation{r.h.p.self, r.key, r.epoch}
	switch serves := w.typeOf(r.key.Type).shardOf(entity); {
	case serves != r.key.Shard:
		w.fail("I30", "%v runs %s in %v, and shard %v serves it", now.member, entity, r.key, serves)
	case now.epoch < e.last.epoch || now.epoch == e.last.epoch && now != e.last:
		w.fail("I30", "%v runs %s in %v in epoch %v, after %v in epoch %v", now.member, entity, r.key, r.epoch,
			e.last.key, e.last.epoch)
	}
	if e.last = now; r.hasRows() {
		rows, _ := r.rows()
		w.judgeRows(r.key, entity, rows.of(entity))
	}
}

func (w *world) judgeRows(k ShardKey, entity string, rows table) {
	e := w.historyOf(entity)
	switch v := e.versions[rows.String()]; {
	case e.lost:
	case v == nil:
		w.fail("I31", "%v has rows that %s never had together: %v", k, entity, rows)
	case !v.follows(e.acked):
		w.fail("I31", "%v lacks an acknowledged write of %s: it has %v", k, entity, rows)
	}
}

func (w *world) judgeAcknowledged(r *shardRun, entity string, rows table) {
	e := w.historyOf(entity)
	switch v := e.versions[rows.String()]; {
	case v == nil || r.isCopied() && r.epoch <= w.history.givenUp[r.key.Shard]:
	case e.lost || v.follows(e.acked):
		e.acked, e.lost = v, false
	case !e.acked.follows(v):
		w.fail("I31", "%v acknowledges %v of %s, beside another acknowledged write", r.key, rows, entity)
	}
}

// loseRows forgets what was acknowledged of a shard whose last replica is given up or has gone back in time.
func (w *world) loseRows(shard sharding.ShardID) {
	delete(w.history.sure, shard)
	for _, entity := range w.types[1].entities {
		if w.opts.reshard && w.types[1].shardOf(entity) == shard {
			w.historyOf(entity).lost = true
		}
	}
}

// committedRows returns the rows of a shard of the second type. ok is false if its state may have been lost.
func (w *world) committedRows(shard sharding.ShardID) (rows table, ok bool) {
	if w.shares() != "" {
		return w.inDatabase(shard).rows, true
	}
	if c := w.history.sure[shard]; c != nil {
		rows = c.table
	}
	return rows, !w.history.doubted[shard]
}

func (w *world) judgeCleaning(parent *shardRun, c layout.Child) {
	if rows, ok := w.committedRows(c.ID); ok && !split.FindMarker(rows...).Live {
		w.fail("I31", "%v deletes rows, and shard %v has not committed its live marker", parent.key, c.ID)
	}
}

// judgeSplitRows ends a run: each shard has the rows of its entities, and no others.
func (w *world) judgeSplitRows() {
	t := w.types[1]
	for shard := sharding.ShardID(0); w.opts.reshard && uint32(shard) < t.shards; shard++ {
		all, ok := w.committedRows(shard)
		for _, entity := range t.entities {
			switch rows := all.of(entity); {
			case !ok:
			case t.shardOf(entity) == shard:
				w.judgeRows(ShardKey{t.name, shard}, entity, rows)
			case len(rows) > 0 && !w.history.doubted[sharding.ShardOfEntity(entity, t.separator, t.layout.Initial())]:
				w.fail("I31", "shard %v of %s still has rows of %s", shard, t.name, entity)
			}
		}
	}
}

func (ch Change) switches() bool {
	return ch.Before.Split == protocol.SplitFilling && ch.After.Split == protocol.SplitSwitched
}

func (ch Change) aborts() bool {
	return ch.Before.Split != protocol.SplitNone && ch.After.Split == protocol.SplitNone
}

func (ch Change) beginsSplit() bool {
	return ch.Before.Split == protocol.SplitNone && ch.After.Split != protocol.SplitNone
}

// steadyFrom is when the cluster of a steady run has formed.
const steadyFrom = 3 * time.Second

// noRefusals is the part of I32 about steady runs.
type noRefusals struct {
	open map[protocol.Command]Submitted
}

func newNoRefusals() *noRefusals   { return &noRefusals{map[protocol.Command]Submitted{}} }
func (c *noRefusals) Name() string { return "I32" }
func (c *noRefusals) Observe(f Fact) error {
	switch f := f.(type) {
	case Submitted:
		if f.Global >= int64(steadyFrom) {
			c.open[f.Command] = f
		}
	case DeadLettered:
		return c.refused(f.Command, f.Reason)
	case Replied:
		if f.Status != protocol.StatusOK {
			return c.refused(f.Command, f.Reason)
		}
	case Expired:
		return c.refused(f.Command, "no reply")
	}
	return nil
}

func (c *noRefusals) refused(command protocol.Command, why string) error {
	if m, ok := c.open[command]; ok {
		return fmt.Errorf("message %d of %v for %q, sent at %d ms, fails without a fault: %s", command.Seq, m.Member,
			m.Entity, m.Global/1e6, why)
	}
	return nil
}
