package dataplane

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// Tells are held only in memory. A graceful shutdown therefore refuses those that no node could handle, and counts the
// accepted ones that it neither handles nor forwards.

// lostTells counts, by type, the tells that are discarded once a shutdown has begun.
type lostTells struct {
	counting atomic.Bool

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

// BeginShutdown marks the start of a graceful shutdown.
func (p *Plane) BeginShutdown() { p.lost.counting.Store(true) }

// refusesTells reports whether this node is shutting down, and no node is left that accepts shards of the type.
func (p *Plane) refusesTells(t sharding.TypeName) (refuses bool) {
	if !p.lost.counting.Load() || p.shell(t) == nil {
		return false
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
	if len(p.lost.byType) == 0 {
		return nil
	}
	return &LostTellsError{ByType: maps.Clone(p.lost.byType)}
}

// LostTellsError reports a shutdown that has discarded accepted tells.
type LostTellsError struct{ ByType map[sharding.TypeName]int }

func (e *LostTellsError) Error() string {
	total := 0
	var types []string
	for _, t := range slices.Sorted(maps.Keys(e.ByType)) {
		total += e.ByType[t]
		types = append(types, fmt.Sprintf("%d for %s", e.ByType[t], t))
	}
	return fmt.Sprintf("the shutdown lost %d accepted tells (%s), which were neither handled nor handed off in time",
		total, strings.Join(types, ", "))
}

// Hint returns the next step.
func (*LostTellsError) Hint() string {
	return "send them again; before the next shutdown, stop the senders and let the backlog empty, or raise " +
		"shutdown_timeout"
}
