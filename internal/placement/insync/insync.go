// Package insync computes the in-sync set that a shard's owner asks the leader for: the stores that must have each
// write before it is acknowledged. Real owners (internal/storage/replication) and predicted ones
// (internal/simulator/model) share it. Package metadata defines the terms, and chooses a successor from the set.
// protocol.Copies explains its own fields.
package insync

import (
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Status is what the owner knows of a replica.
type Status uint8

// The statuses.
const (
	InSync    Status = iota // in the set, and working
	CaughtUp                // ready to enter the set
	Unhealthy               // in the set, but its node delays commits
	Stalled                 // in the set and failed, but it can resume
	Lost                    // failed, and either not in the set or unable to resume
)

// Replica is a replica other than the owner's.
type Replica struct {
	Store  sharding.Incarnation
	Status Status
	Why    string // it has failed
	Absent bool   // the failure is that its node is down
}

// Policy says when the set may shrink.
type Policy struct {
	Frozen      bool                              // keep spare and stalled replicas, even above min_replicas
	DropStalled bool                              // even if Frozen, or below min_replicas; for mutation tests
	Redundant   func([]sharding.Incarnation) bool // whether a set can do without an Unhealthy replica
}

// Wanted returns the owner's request, without its shard and epoch, and whether there is anything to ask.
func Wanted(c *protocol.Copies, owner sharding.Incarnation, replicas []Replica, p Policy) (protocol.SetChange, bool) {
	want, differs := protocol.SetChange{Number: c.Number, Task: c.Task, Set: []sharding.Incarnation{owner}}, false
	drop := func(r Replica) {
		differs = true
		if c.Has(want.Failed) || want.Failed.IsZero() { // only one is reported: prefer one outside the set
			want.Failed, want.Why, want.Absent = r.Store, r.Why, c.Min > 0 && r.Absent
		}
	}
	var spare, stalled, unhealthy []Replica
	for _, r := range replicas {
		switch {
		case r.Status == Stalled:
			stalled = append(stalled, r)
		case r.Status == Lost:
			drop(r)
		case r.Status == Unhealthy:
			unhealthy = append(unhealthy, r)
		case c.IsStandby(r.Store) || r.Store == c.Target:
			want.Set, differs = append(want.Set, r.Store), differs || r.Status == CaughtUp
		default:
			spare = append(spare, r)
		}
	}
	for _, r := range unhealthy {
		switch {
		case p.Redundant(want.Set):
			differs = true
			if want.Failed.IsZero() {
				want.Failed, want.Why, want.Absent = r.Store, "its node is unhealthy", true
			}
		case c.IsStandby(r.Store):
			want.Set = append(want.Set, r.Store)
		default:
			spare = append(spare, r)
		}
	}
	needed := func() bool { return p.Frozen || len(want.Set) < int(c.Min) }
	// A spare replica stands in for each standby that is not in the set yet.
	lacking := len(slices.DeleteFunc(c.Standbys(), c.Has))
	for i, r := range spare {
		if i < lacking || needed() {
			want.Set = append(want.Set, r.Store)
		} else {
			differs = true
		}
	}
	retain := needed() && !p.DropStalled
	for _, r := range stalled {
		if retain {
			want.Set, want.Stalled, differs = append(want.Set, r.Store), append(want.Stalled, r.Store), true
		} else {
			drop(r)
		}
	}
	return want, differs
}
