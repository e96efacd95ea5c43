package dataplane

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Tells are held only in memory. A graceful shutdown therefore refuses those that no node could handle, and counts the
// accepted ones that it neither handles nor forwards.

// lostTells counts, by type, the tells that are discarded once a shutdown has begun.
type lostTells struct {
	counting    atomic.Bool
	closed      atomic.Bool  // the node forwards nothing any more
	interrupted atomic.Int64 // shards

	mu     sync.Mutex
	byType map[sharding.TypeName]int
}

func (l *lostTells) add(t sharding.TypeName, tells int) {
	if tells == 0 || !l.counting.Load() {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byType == nil {
		l.byType = map[sharding.TypeName]int{}
	}
	l.byType[sharding.TypeName(strings.Clone(string(t)))] += tells
}

func (l *lostTells) interrupt() {
	if l.counting.Load() {
		l.interrupted.Add(1)
	}
}

// RefuseTells makes Tell fail from now on, before the node sends its last frames.
func (p *Plane) RefuseTells() { p.lost.closed.Store(true) }

// BeginShutdown marks the start of a graceful shutdown.
func (p *Plane) BeginShutdown() { p.lost.counting.Store(true) }

// refusesTells reports whether this node is shutting down, and no node is left that accepts shards of the type.
func (p *Plane) refusesTells(t sharding.TypeName) (refuses bool) {
	if !p.lost.counting.Load() || p.shell(t) == nil {
		return false
	}
	if p.lost.closed.Load() {
		return true
	}
	p.call(func() {
		refuses = !slices.ContainsFunc(p.session.Members(), func(m protocol.MemberRecord) bool {
			return slices.Contains(m.Hosts, t) && !m.Draining
		})
	})
	return refuses
}

// HasTells reports whether an entity on this node is handling a tell, or has one in its mailbox.
func (p *Plane) HasTells() bool {
	return slices.ContainsFunc(p.shells(), func(s *shell) bool { return s.runtime != nil && s.runtime.HasTells() })
}

// Finishing reports whether this node has tells to handle, or shards that are committing their last writes.
func (p *Plane) Finishing() bool {
	return p.HasTells() ||
		slices.ContainsFunc(p.shells(), func(s *shell) bool { return s.runtime != nil && s.runtime.Stopping() })
}

// LostTells returns an error that counts the tells which the shutdown has discarded, or nil. Close precedes it.
func (p *Plane) LostTells() error {
	p.lost.mu.Lock()
	defer p.lost.mu.Unlock()
	e := &LostTellsError{ByType: maps.Clone(p.lost.byType), Interrupted: int(p.lost.interrupted.Load())}
	if len(e.ByType)+e.Interrupted == 0 {
		return nil
	}
	return e
}

// LostTellsError reports a shutdown that has discarded accepted tells.
type LostTellsError struct {
	ByType      map[sharding.TypeName]int
	Interrupted int // shards that were handling or committing further tells
}

func (e *LostTellsError) Error() string {
	total := 0
	var types []string
	for _, t := range slices.Sorted(maps.Keys(e.ByType)) {
		total += e.ByType[t]
		types = append(types, fmt.Sprintf("%d for %s", e.ByType[t], t))
	}
	var parts []string
	if total > 0 {
		parts = append(parts, fmt.Sprintf("lost %d accepted tells (%s), which were neither handled nor handed off in "+
			"time", total, strings.Join(types, ", ")))
	}
	if e.Interrupted > 0 {
		parts = append(parts, fmt.Sprintf("interrupted shards that were handling or committing tells (%d), whose "+
			"outcome is unknown", e.Interrupted))
	}
	return "the shutdown " + strings.Join(parts, "; it ")
}

// Hint returns the next step.
func (*LostTellsError) Hint() string {
	return "send them again if that is safe; before the next shutdown, stop the senders and let the backlog " +
		"empty, or raise shutdown_timeout"
}
