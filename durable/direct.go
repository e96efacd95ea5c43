package durable

import (
	"math/bits"
	"sync/atomic"
)

// An event-sourced kind is meant to change its state only through events, and checking that costs a replay. So each
// command is checked on its first runs in a process, and ever more rarely after that. Once a command has been seen to
// change the state directly, each of its runs writes a snapshot.

// alwaysChecked is the number of runs that are all checked. After them, those are whose number is a power of two.
const alwaysChecked = 16

// directChanges tracks one command of a kind.
type directChanges struct {
	runs atomic.Uint64
	seen atomic.Bool
}

// changesDirectly reports whether a command that has just run needs a snapshot.
func (e *entity) changesDirectly(d *directChanges, name string, w *work) bool {
	if e.host.Audits() || d == nil || len(e.kind.events) == 0 || w.deleted {
		return false // durabletest checks every run, and fails
	}
	if d.seen.Load() {
		return true
	}
	if n := d.runs.Add(1); n > alwaysChecked && bits.OnesCount64(n) > 1 {
		return false
	}
	if replayed, err := e.rebuild(w.events); err != nil || e.hasState(replayed) {
		return false
	}
	if !d.seen.Swap(true) {
		w.entity.Logger().Warn("a command of an event-sourced kind changes the state without an event, so each of "+
			"its runs now writes the whole state", "command", name, "hint", "make the change in durable.Apply")
	}
	return true
}
