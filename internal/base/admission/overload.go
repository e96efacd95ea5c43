package admission

import "time"

// This file decides which requests a flow refuses, on arrival or when their turn comes.

// The first request is refused once three quarters of its predicted wait exceed its time, which leaves room for an
// error in the prediction. From then on some requests have to be refused in any case, and a long queue only costs
// memory and latency. So within half a timeout, the share that counts rises to lastingShare.
const firstShare, lastingShare = 0.75, 3.3

// Wait predicts how long an item of a tenant would take that is pushed now, including its time inside the limits. It
// is 0 unless the flow is overloaded.
func (f *Flow[T]) Wait(class Class, tenant Tenant) time.Duration {
	wait := f.queued(&f.lines[class], tenant)
	if wait == 0 {
		return 0
	}
	return wait + f.stay()
}

// Refuses reports whether a request is refused that arrives now.
func (f *Flow[T]) Refuses(class Class, w Work) bool {
	l := &f.lines[class]
	queued := f.queued(l, w.Tenant)
	if queued == 0 {
		return false
	}
	wait, timeout := queued.Seconds(), seconds(w.Timeout)
	for _, limit := range f.limits() {
		// If work that waits for the next completion is too late, only the latest arrivals can use the places.
		if limit != nil && limit.last.gap+limit.last.latency > timeout && wait < 4*limit.last.gap {
			return false
		}
	}
	share := firstShare + (lastingShare-firstShare)*min(2*l.drain.refusing.Seconds()/timeout, 1)
	if share*wait+min(f.stay().Seconds(), 0.8*timeout) <= timeout {
		return false
	}
	if w.Timeout > l.timeout()/4 { // a few impatient callers are no overload
		l.drain.refused()
	}
	return true
}

// queued returns how long a new item of a tenant would wait in a line, or 0 without evidence of overload.
func (f *Flow[T]) queued(l *line[T], tenant Tenant) time.Duration {
	if !l.drain.measured || l.drain.throttled {
		return 0
	}
	ahead := l.ahead(tenant)
	if reserve, _ := f.reserve(); ahead <= reserve {
		return 0
	}
	return l.drain.wait(ahead)
}

// margin returns Grant.Margin for an item that has left a line.
func (f *Flow[T]) margin(l *line[T], w Work) time.Duration {
	_, saturated := f.reserve()
	// A tenant with less than a quarter of the mean backlog would only make room for louder ones.
	quiet := l.contention > 0 && 4*l.following[w.Tenant].len()*l.turns.len() < l.items
	s, stay := f.Service, f.stay()
	failing := s != nil && s.failures > 0 && l.items > s.size // and younger work can take its place
	if quiet || !saturated && !failing && l.drain.refusing == 0 {
		return 0
	}
	if s != nil && s.gathers() && l.items < s.size-s.held { // it is among the youngest, and gets the next call
		stay += max(time.Duration(s.last.slowest*float64(time.Second)), s.round.slowest) - s.Stay()
	}
	margin := min(stay*11/10+w.Timeout/20, w.Timeout-w.Timeout/20)
	if l.drain.refusing == 0 {
		var mean float64
		for _, limit := range f.limits() {
			if limit != nil {
				mean += limit.last.stay
			}
		}
		margin = min(margin, time.Duration(mean*float64(time.Second)))
	}
	return margin
}

// Wasted takes back the grant of an item that has started nothing, so that it does not count towards the flow's speed.
// Its messages have probably expired.
func (f *Flow[T]) Wasted(class Class) {
	l := &f.lines[class]
	l.drain.served--
	for _, limit := range f.limits() {
		if limit == nil {
			continue
		}
		limit.round.expired = true
		if limit.saturated && (limit.round.binding || limit.last.binding) {
			l.drain.refused()
		}
	}
}

// limits returns the limits that work passes after it has left the queue. Each may be nil.
func (f *Flow[T]) limits() [2]*Limit { return [...]*Limit{f.Service, f.Store} }

// reserve returns how many items must wait in any case, to keep a saturated resource busy. ok is false if none is.
func (f *Flow[T]) reserve() (items int, ok bool) {
	for _, l := range f.limits() {
		if l != nil && l.saturated {
			part := l.size / l.itemUnits
			if !l.contended || l == f.Store { // beside a hot entity, waiting for one round is no overload
				part /= 4
			}
			if l.gathers() { // enough to fill a call, although the oldest are too late for it
				part = max(part, int(2*l.last.gap*l.capacity))
			}
			items, ok = max(items, part), true
		}
	}
	return items, ok
}

// stay returns the time that a flow's work may spend inside its limits.
func (f *Flow[T]) stay() (d time.Duration) {
	for _, l := range f.limits() {
		if l != nil {
			d += l.Stay()
		}
	}
	return d
}

// limited reports whether a limit holds the flow back without evidence, and otherwise whether one is saturated.
func (f *Flow[T]) limited() (throttled, saturated bool) {
	throttled = f.Workers != nil && f.Workers.throttles()
	for _, l := range f.limits() {
		switch {
		case l == nil:
		case l.saturated && l.last.binding: // then the other limits do not matter
			return false, true
		default:
			throttled, saturated = throttled || l.throttles(), saturated || l.saturated
		}
	}
	return throttled, saturated && !throttled
}
