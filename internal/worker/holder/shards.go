package holder

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/sharding"
)

const (
	minRestart = 100 * time.Millisecond
	maxRestart = 10 * time.Second
	// scanInterval keeps the timers of thousands of shards from causing a scan each.
	scanInterval = 20 * time.Millisecond
)

// list names a list of a reply.
type list uint8

const (
	unlisted list = iota
	inRun
	inStop
	inPrepare
)

type phase uint8

const (
	idle       phase = iota
	preparing        // between Prepare and Prepared
	prepared         // between Prepared and Promote
	starting         // between Start or Promote, and Started
	running          // between Started and Stop
	lingering        // running, although its stop has been acknowledged
	stopping         // between Stop and Ended
	restarting       // it has ended early, and waits for its next Start
)

// shard is what a worker knows about one shard. Only one epoch of it runs at a time.
type shard struct {
	wanted workerapi.Grant // as run or else prepare has it, or zero
	phase  phase

	// These describe the last Start or Prepare, unless the shard is idle.
	grant        workerapi.Grant
	description  description
	preparation  bool             // it has not been promoted, so grant is the present owner's
	count        uint32           // of the type's shards
	since        sharding.Instant // of the Start
	until        sharding.Instant // the end of lingering or restarting
	backoff      time.Duration    // the last wait before a restart
	lost         bool             // it has been unlisted or without a lease, so it is never held again
	acknowledged bool             // it has lingered, so calls leave it out
}

func (s *shard) start() Start { return Start{s.grant, s.count, s.description.name, s.description.data} }

// Held reports whether the worker may work on a grant at an instant. That is so from its [Start] or [Promote] until it
// has [Ended], also while it stops, unless the lease has expired or a reply has left it out.
func (h *Holder) Held(g workerapi.Grant, now sharding.Instant) bool {
	s := h.shards[g.Shard()]
	switch {
	case h.exited:
		return false
	case h.config.Mutations.HeldAfterAck && now < h.ended[g]:
		return true
	case s == nil || s.grant != g || s.phase == idle || s.phase == restarting || s.lost || s.preparation:
		return false
	case s.acknowledged:
		return now < s.until
	}
	return h.covered(now)
}

// Lease says how long a shard is held without a renewal.
type Lease struct {
	Until  sharding.Instant
	Length time.Duration
	Shards uint32 // of the type
}

// Lease returns the lease of a grant, and reports whether that is held. With Keep or Linger, it lasts a whole lease
// beyond the instant.
func (h *Holder) Lease(g workerapi.Grant, now sharding.Instant) (Lease, bool) {
	if !h.Held(g, now) {
		return Lease{}, false
	}
	s := h.shards[g.Shard()]
	if s.acknowledged || h.config.Keep && !h.denied && !h.leaving() {
		return Lease{now.Add(h.lease), h.lease, s.count}, true
	}
	return Lease{h.expiry, h.lease, s.count}, true
}

// Package worker sets these for "drover worker run", so that they are no part of its API.
var (
	// LeaseOf returns the lease of a *worker.Shard, and reports whether that is held.
	LeaseOf func(shard any) (Lease, bool)
	// StartOf returns the number of shards, the name and the data with which a *worker.Shard has started.
	StartOf func(shard any) Start
	// ForgetLoad makes a *worker.Worker report no load until the next SetLoad.
	ForgetLoad func(worker any)
)

// Holds returns the grants that are held at an instant, in order.
func (h *Holder) Holds(now sharding.Instant) []workerapi.Grant {
	all := slices.SortedFunc(maps.Keys(h.ended), workerapi.Compare)
	for _, s := range h.shards { // unordered: sorted below
		all = append(all, s.grant)
	}
	all = slices.DeleteFunc(all, func(g workerapi.Grant) bool { return !h.Held(g, now) })
	slices.SortFunc(all, workerapi.Compare)
	return slices.Compact(all)
}

// Serving reports whether a shard may take new work at an instant: it is held, has started, and need not stop.
func (h *Holder) Serving(id uint32, now sharding.Instant) bool {
	s := h.shards[id]
	return s != nil && (s.phase == running || s.phase == lingering) && h.Held(s.grant, now)
}

// follow replaces the lists with those of a reply.
func (h *Holder) follow(r *workerapi.Reply) {
	before := h.listed
	h.listed = make(map[workerapi.Grant]list, len(r.Run)+len(r.Stop)+len(r.Prepare))
	h.owned = len(r.Run) + len(r.Stop)
	for _, s := range h.shards { // unordered: each on its own
		s.wanted = workerapi.Grant{}
	}
	if h.config.Prepare {
		h.want(r.Prepare, inPrepare)
	}
	h.want(r.Run, inRun)
	for _, g := range r.Stop {
		h.listed[g] = inStop
		s := h.shards[g.Shard()]
		if before[g] != inStop && (s == nil || s.grant != g || s.phase == idle) {
			h.callSoon() // it is absent already, but that counts only in a call that has seen this reply
		}
	}
	for g := range h.failed { // unordered: each on its own
		if h.listed[g] == unlisted {
			delete(h.failed, g)
		}
	}
	h.describe(r.Names)
	h.reconcileAll()
}

func (h *Holder) want(grants []workerapi.Grant, in list) {
	for _, g := range grants {
		h.listed[g] = in
		if h.shards[g.Shard()] == nil {
			h.shards[g.Shard()] = &shard{}
		}
		h.shards[g.Shard()].wanted = g
	}
}

// startable returns the list of a wanted grant, or unlisted if the grant may neither start nor be reported as waiting.
func (h *Holder) startable(g workerapi.Grant) list {
	_, hasFailed := h.failed[g]
	in := h.listed[g]
	if hasFailed || !h.isDescribed(g) || in == inStop || in == inPrepare && !h.mayPrepare() {
		return unlisted
	}
	return in
}

func (h *Holder) reconcileAll() {
	h.scanAt = Never
	for _, id := range slices.Sorted(maps.Keys(h.shards)) {
		h.reconcile(id)
	}
}

// reconcile brings a shard in line with the lists, the lease and its timer.
func (h *Holder) reconcile(id uint32) {
	s := h.shards[id]
	switch {
	case s.phase == preparing || s.phase == prepared:
		h.reconcilePreparation(s)
	case s.phase != idle:
		h.reconcileStarted(s)
	}
	in := h.startable(s.wanted)
	mayStart := in != unlisted && h.leased && !h.quitting()
	switch {
	case s.phase == idle && mayStart && h.active+len(h.failed) < workerapi.MaxGrants:
		*s = shard{wanted: s.wanted, grant: s.wanted, description: h.descriptions[s.wanted], count: h.count}
		h.active++
		if in == inPrepare {
			s.phase, s.preparation = preparing, true
			h.out = append(h.out, Prepare(s.start()))
		} else {
			s.phase, s.since = starting, h.now
			h.out = append(h.out, s.start())
		}
	case s.phase == idle && s.wanted == workerapi.Grant{}:
		delete(h.shards, id)
	case s.phase == restarting && h.now >= s.until:
		s.phase, s.since = running, h.now // the leader never hears of the restart, unless it has to load again
		if h.config.Prepare {
			s.phase = starting
		}
		h.out = append(h.out, s.start())
	case s.phase == restarting || s.phase == lingering:
		h.scanAt = min(h.scanAt, max(s.until, h.now.Add(scanInterval)))
	}
}

// reconcileStarted stops a shard if it must stop.
func (h *Holder) reconcileStarted(s *shard) {
	listed := h.listed[s.grant]
	if s.count != h.count || !s.acknowledged && (!h.leased || listed == unlisted) {
		s.lost = true
	}
	switch {
	case s.phase == stopping:
	case s.phase == lingering:
		if s.lost || h.now >= s.until || h.listed[s.wanted] == inRun {
			h.stop(s)
		}
	case !s.lost && listed == inRun && !h.quitting():
	case s.phase == restarting:
		h.release(s)
	case !s.lost && listed == inStop && s.phase == running && h.config.Linger > 0 && !h.quitting():
		s.phase, s.acknowledged, s.until = lingering, true, h.now.Add(h.config.Linger)
		h.callSoon()
	default:
		h.stop(s)
	}
}

func (h *Holder) stop(s *shard) {
	s.phase = stopping
	h.out = append(h.out, Stop{s.grant, s.lost && !s.preparation})
}

// release makes a shard idle. It is no longer held, and only calls after this one can leave it out (rule 6).
func (h *Holder) release(s *shard) {
	if h.config.Mutations.HeldAfterAck && !s.lost && !s.preparation {
		h.ended[s.grant] = h.expiry
	}
	s.phase = idle
	h.active--
	if !s.acknowledged {
		h.callSoon()
	}
}

func (h *Holder) onStarted(g workerapi.Grant) {
	s := h.shards[g.Shard()]
	if s != nil && s.grant == g && s.phase == starting {
		s.phase = running
		h.callSoon()
	}
}

func (h *Holder) onEnded(g workerapi.Grant, err error) {
	s := h.shards[g.Shard()]
	switch {
	case s == nil || s.grant != g || s.phase == idle || s.phase == restarting:
		return
	case s.phase == stopping || s.phase == lingering:
		// If the lease has expired in this very step, nothing is left to stop.
		h.out = slices.DeleteFunc(h.out, func(c Command) bool {
			stop, isStop := c.(Stop)
			return isStop && stop.Grant == g
		})
		h.release(s)
	case s.preparation && h.listed[g] != inPrepare: // its grant has come, and starts by itself
		h.release(s)
	case err != nil || s.preparation:
		h.failed[g], h.failure = struct{}{}, clip(cmp.Or(err, errNotTaken).Error())
		h.release(s)
	default:
		if h.now.Sub(s.since) > maxRestart {
			s.backoff = 0
		}
		s.backoff = min(max(2*s.backoff, minRestart), maxRestart)
		if h.config.Prepare && s.phase == running {
			h.callSoon() // it is busy until it is ready again
		}
		s.phase, s.until = restarting, h.now.Add(s.backoff)
	}
	h.reconcile(g.Shard())
}

// awaitsItself reports whether a grant is to start again once it has ended.
func (h *Holder) awaitsItself(s *shard) bool {
	return s.wanted == s.grant && h.startable(s.wanted) != unlisted
}

// report returns all that the worker has to say.
func (h *Holder) report() workerapi.Call {
	call := h.config.Identity
	call.Seen, call.Unhealthy = h.seen, h.unhealthy
	call.Failed = slices.SortedFunc(maps.Keys(h.failed), workerapi.Compare)
	if len(call.Failed) > 0 {
		call.Error = cmp.Or(h.failure, "failed")
	}
	spare := workerapi.MaxGrants - h.active - len(h.failed)
	for _, id := range slices.Sorted(maps.Keys(h.shards)) {
		s := h.shards[id]
		switch {
		case s.phase == idle:
			continue
		case s.phase == preparing && h.listed[s.grant] == inPrepare:
			call.Preparing = append(call.Preparing, s.grant)
			continue
		case s.phase == prepared && h.listed[s.grant] == inPrepare:
			call.Prepared = append(call.Prepared, s.grant)
			continue
		case s.preparation && !h.quitting() && !h.awaitsItself(s): // it takes room until it has ended
			call.Busy = append(call.Busy, s.grant)
		case s.acknowledged || s.preparation:
		case s.phase == running || s.phase == restarting && !h.config.Prepare:
			call.Running = append(call.Running, s.grant)
		default:
			call.Busy = append(call.Busy, s.grant)
		}
		if s.wanted == s.grant && !s.acknowledged && !s.preparation || spare <= 0 {
			continue
		}
		switch h.startable(s.wanted) { // it starts once the old one has ended
		case inRun:
			call.Busy, spare = append(call.Busy, s.wanted), spare-1
		case inPrepare:
			call.Preparing, spare = append(call.Preparing, s.wanted), spare-1
		default:
		}
	}
	switch {
	case h.quitting() && len(call.Running)+len(call.Busy) == 0:
		call.State = workerapi.Gone
	case h.leaving():
		call.State = workerapi.Leaving
	}
	return call
}
