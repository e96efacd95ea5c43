package policy

import (
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

// The two moves of a pair cannot be in one plan: the host may refuse a move to a full node, or skip either one. So the
// memo holds a reservation: this shard goes to that node once another has left it. Every call counts the shard there.
//
//   - In turn: one plan has the first move, and a later plan the second. If the host skips the first, the reservation
//     ends. If it skips the second, that is proposed again.
//   - By release: a plan moves both shards to no node. Allocate declines each until its partner has stopped.

// Times are in milliseconds.
const (
	// partnerTimeout is how long a shard without an owner waits for its partner to stop. After 30 s, the host would
	// report the finding unallocated.
	partnerTimeout = 20_000
	// After that has expired, there is no release for so long. The pause doubles each time, up to mostFailures.
	// Failures are forgotten after the longest pause.
	firstPause, mostFailures = 60_000, 10
	// secondMoveTimeout is how long a second move is proposed.
	secondMoveTimeout = 300_000
	// A shard is in no pair for so long after its first or its second move has not happened.
	firstMoveBackoff, secondMoveBackoff = 60_000, 3_600_000
)

// These keep the memo below its limit, even if each name has 255 bytes.
const mostReservations, mostSkips, mostMoved = 192, 64, 256

type reservation struct {
	shard, awaits uint32
	to            int
	since         uint64 // when the shard began to wait for its partner, or for its own move
	released      bool   // the plan has moved both shards to no node
}

// isBlocked reports whether the partner is still on the reserved node.
func (r *reservation) isBlocked(s *pluginapi.Snapshot) bool {
	return s.Owners[r.awaits] == uint32(r.to)
}

// What the host is doing with a shard.
const stopping, moving, held = 1, 2, 4

func activities(s *pluginapi.Snapshot) []uint8 {
	all := make([]uint8, len(s.Owners))
	for _, b := range s.Busy {
		all[b.Shard] = moving
		if b.Target == pluginapi.NoTarget {
			all[b.Shard] = stopping
		}
	}
	for _, pin := range s.Pinned {
		all[pin.Shard] |= held
	}
	for _, shard := range s.Waiting {
		all[shard] |= held
	}
	return all
}

// dropFinished ends the reservations that have been used, or that never will be.
func (m *memo) dropFinished(s *pluginapi.Snapshot) {
	if s.Now > m.pausedUntil+firstPause<<mostFailures {
		m.failures, m.pausedUntil = 0, 0
	}
	if len(m.reservations) == 0 {
		return
	}
	activity, open := activities(s), m.reservations[:0]
	for _, r := range m.reservations {
		owned, blocked := s.Owners[r.shard] != none, r.isBlocked(s)
		skipped := blocked && activity[r.awaits]&(stopping|moving) == 0
		if blocked && owned && (!r.released || activity[r.shard] == stopping && !skipped) {
			r.since = s.Now // no shard is without an owner yet
		}
		switch {
		case s.Owners[r.shard] == uint32(r.to) || activity[r.shard] >= moving:
		case skipped && (!r.released || owned && activity[r.shard] == 0):
			m.skip(r.awaits, s.Now+firstMoveBackoff)
		case !r.released && !blocked && s.Now > r.since+secondMoveTimeout:
			m.skip(r.shard, s.Now+secondMoveBackoff)
		case !r.released || s.Now <= r.since+partnerTimeout:
			open = append(open, r)
		case blocked && s.Now >= m.pausedUntil:
			m.failures, m.pausedUntil = min(m.failures+1, mostFailures), s.Now+firstPause<<m.failures
			m.skip(r.awaits, s.Now+secondMoveBackoff)
		}
	}
	m.reservations = open
}

func (m *memo) skip(shard uint32, until uint64) {
	m.skipped = append(m.skipped[max(len(m.skipped)+1-mostSkips, 0):], skip{shard, until})
}

// withReservations returns the snapshot with each shard on its way to its reserved node. So no other shard takes that
// place, and the first half of a pair does not look like a mistake.
func (m *memo) withReservations(s *pluginapi.Snapshot) *pluginapi.Snapshot {
	if len(m.reservations) == 0 {
		return s
	}
	view := *s
	view.Busy = make([]pluginapi.Busy, 0, len(m.reservations)+len(s.Busy))
	for _, r := range m.reservations {
		view.Busy = append(view.Busy, pluginapi.Busy{Shard: r.shard, Target: r.to})
	}
	view.Busy = append(view.Busy, s.Busy...) // a stopping shard is listed twice, and counts at its target
	return &view
}

// secondMoves returns the moves whose partners have left. It cancels those that are no longer right.
func (t *search) secondMoves(most int) (moves []pluginapi.Move) {
	if len(t.memo.reservations) == 0 {
		return nil
	}
	activity := activities(t.actual)
	t.memo.reservations = slices.DeleteFunc(t.memo.reservations, func(r reservation) bool {
		switch {
		case t.loads[0].share[r.to] == 0: // it is no candidate
			return true
		case r.isBlocked(t.actual) || t.s.Owners[r.shard] == none || activity[r.shard] != 0 || len(moves) == most:
		case t.breach(r.shard, r.to) >= overLimit: // the figures or the node have changed
			return true
		case !t.isOverHardLimit(r.to):
			moves = append(moves, pluginapi.Move{Shard: r.shard, Target: r.to, Reason: "another shard has made room"})
		}
		return false
	})
	return moves
}
