// Package commitgate holds back a shard's outputs until the writes behind them are committed.
//
// An entity does not wait for its write: it appends a record to the shard's log, and handles its next message. Every
// output (a reply, a Tell, a Send, the start of an effect) may depend on the entity's latest record, even if it comes
// from a read. So the output enters the gate with that record's position, and gets exactly one verdict:
//
//   - Committed, once the log is committed up to the position. The output may leave the node.
//   - Unknown, if the log fails or closes first. The write may or may not survive, so it is never acknowledged.
//
// What "committed" means is up to the log: an fsync, all in-sync replicas, or a database transaction.
//
// A Gate is a state machine without a clock, a goroutine or a lock. Its caller serializes the calls, and acts on the
// verdicts.
package commitgate

import (
	"maps"

	"github.com/droverhq/drover/internal/storage/replication"
)

// Position is that of a record in the shard's log. Position 0 precedes all records, and is always committed.
type Position = replication.Position

// Verdict says what becomes of an output.
type Verdict uint8

// The verdicts of Submit.
const (
	Held      Verdict = iota // Release or Close will return it
	Committed                // it may leave now
	Unknown                  // the gate closed before its position was committed
)

// Gate is the commit gate of one shard under one epoch, for outputs of type T. The zero value is an open gate.
type Gate[T any] struct {
	appended  Position
	committed Position
	closed    bool
	held      []output[T]         // in the order of Submit
	unloaded  map[string]Position // by entity: the latest record, while it is not committed
}

type output[T any] struct {
	after Position
	value T
}

// Append notes a record that the log has accepted.
func (g *Gate[T]) Append(at Position) { g.appended = max(g.appended, at) }

// Appended returns the position of the latest record.
func (g *Gate[T]) Appended() Position { return g.appended }

// Commit notes that the log is committed up to a position. It has no effect on a closed gate.
func (g *Gate[T]) Commit(upTo Position) {
	if !g.closed {
		g.committed = max(g.committed, upTo)
	}
}

// Submit decides on an output that depends on the records up to a position. A committed output does not queue behind
// held ones, so a slow write delays no read of another entity.
func (g *Gate[T]) Submit(after Position, value T) Verdict {
	switch {
	case after <= g.committed:
		return Committed
	case g.closed:
		return Unknown
	}
	g.held = append(g.held, output[T]{after, value})
	return Held
}

// Release removes the held outputs up to the first one that is not committed. Their verdict is Committed.
func (g *Gate[T]) Release() Batch[T] {
	n := 0
	for n < len(g.held) && g.held[n].after <= g.committed {
		n++
	}
	ready := g.held[:n]
	if g.held = g.held[n:]; len(g.held) == 0 {
		g.held = nil
	}
	maps.DeleteFunc(g.unloaded, func(_ string, last Position) bool { return last <= g.committed })
	if len(g.unloaded) == 0 {
		g.unloaded = nil
	}
	return Batch[T]{ready}
}

// Close removes all held outputs, because the log has failed or is closed. Their verdict is Unknown. From then on, only
// positions that were committed before it pass.
func (g *Gate[T]) Close() Batch[T] {
	held := g.held
	g.held, g.closed = nil, true
	return Batch[T]{held}
}

// Closed reports whether Close was called.
func (g *Gate[T]) Closed() bool { return g.closed }

// Idle reports whether every record is committed and no output is held.
func (g *Gate[T]) Idle() bool { return len(g.held) == 0 && g.appended <= g.committed }

// Unload notes the latest record of an entity that leaves memory.
func (g *Gate[T]) Unload(entity string, last Position) {
	if g.closed || last <= g.committed {
		return
	}
	if g.unloaded == nil {
		g.unloaded = map[string]Position{}
	}
	g.unloaded[entity] = last
}

// Uncommitted returns the position that a read must wait for before it loads an entity again, or 0.
func (g *Gate[T]) Uncommitted(entity string) Position { return g.unloaded[entity] }

// Batch is a sequence of outputs that have left the gate. It stays valid while the gate is used further.
type Batch[T any] struct{ outputs []output[T] }

// All yields the outputs in the order in which they were submitted.
func (b Batch[T]) All(yield func(T) bool) {
	for _, o := range b.outputs {
		if !yield(o.value) {
			return
		}
	}
}
