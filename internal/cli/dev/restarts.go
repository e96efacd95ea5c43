package dev

import (
	"maps"
	"slices"
	"time"
)

// A program that writes a source file would restart itself forever. A file's writer is unknown, so timing decides.
// Once a file has changed soon after maxRestarts restarts in a row, the next restart waits until writes pause. That
// deploys the last of a user's rapid edits. If the file changes soon after that restart too, it causes no more of them
// until it is written at another time. An edit of another file is never delayed.
const (
	maxRestarts   = 10
	restartWindow = 5 * time.Second // what counts as soon, and as a pause
)

// restartBudget decides whether changed sources may restart the project's programs.
type restartBudget struct {
	digests   map[string]string // of each source, at the last call of allow
	restarted time.Time         // when the last restart ended; zero during one
	written   time.Time         // when a change was last seen
	// pending has the files that have changed since the last restart, each with the number of consecutive restarts
	// that it has soon followed. New and removed files share the key "". previous is pending as of that restart.
	pending, previous map[string]int
	warned            bool // since the last restart
}

// allow reports whether to restart for the sources with these digests.
func (b *restartBudget) allow(now time.Time, digests map[string]string) bool {
	for path, digest := range digests {
		was, known := b.digests[path]
		if !known {
			b.noteChange(now, "")
		} else if was != digest {
			b.noteChange(now, path)
		}
	}
	if len(digests) < len(b.digests) {
		b.noteChange(now, "")
	}
	b.digests = digests
	if len(b.pending) > 0 {
		restarts := slices.Min(slices.Collect(maps.Values(b.pending)))
		if restarts > maxRestarts || restarts == maxRestarts && now.Sub(b.written) < restartWindow {
			return false
		}
		b.previous = b.pending
	}
	*b = restartBudget{digests: digests, previous: b.previous}
	return true
}

func (b *restartBudget) noteChange(now time.Time, key string) {
	if b.pending == nil {
		b.pending = map[string]int{}
	}
	b.written = now
	if now.Sub(b.restarted) < restartWindow {
		b.pending[key] = b.previous[key] + 1
	} else {
		b.pending[key] = min(b.pending[key], maxRestarts)
	}
}
