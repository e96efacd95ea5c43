package health

import (
	"slices"
	"time"

	"github.com/droverhq/drover/sharding"
)

// TCP hides a lost packet, but waits at least 200 ms before it retransmits. So loss shows as echoes that are that much
// later than the link's fastest, whatever its distance. A link has one probe in flight, so one delay counts once.
const (
	lateAfter   = 150 * time.Millisecond
	silentAfter = 450 * time.Millisecond
	dialTimeout = 3 * time.Second // replaces silentAfter until the first echo
	resendEvery = 500 * time.Millisecond

	// A link is down after that much silence, or that part of the lease TTL, plus its slowest recent round trip.
	minDownAfter = 1500 * time.Millisecond
	downAfterTTL = 0.3
	recentFor    = 10 * time.Second

	linkSamples = 64
	lossyFrom   = 8 // late samples
	lossyUntil  = 3

	// A path that drops large packets stalls the connection. Every probe fills an Ethernet frame, and some a jumbo one.
	padding      = 1500
	jumboPadding = 9000
	jumboEvery   = 16
)

// link is what a Monitor knows of the round trips to one peer.
type link struct {
	peer   sharding.Member
	wanted bool // by the last selection of peers

	seq      uint32
	waiting  bool             // for the echo of seq
	sentAt   sharding.Instant // first, plus the time that this process has been paused since
	resentAt sharding.Instant
	urgent   sharding.Instant // until then, the peer wants the fast rate

	answered bool
	silent   bool
	lossy    bool
	samples  []time.Duration // oldest first
	fastest  time.Duration
	late     int

	askedAt sharding.Instant // when seq was first sent, whatever pauses followed
	ballot  ballot           // the peer's latest

	refused   bool // since the last echo
	down      bool
	slowest   time.Duration
	slowestAt sharding.Instant
}

func (l *link) troubled() bool { return l.silent || l.down || l.late > 0 }

func (l *link) fast(now sharding.Instant) bool { return l.late > 0 || now < l.urgent }

// tick returns the probe that is due, if any.
func (l *link) tick(now sharding.Instant) (p Probe, due bool) {
	interval := Interval - fastInterval/2
	switch {
	case l.waiting:
		timeout := dialTimeout
		if l.answered {
			timeout = silentAfter + l.fastest
		}
		l.silent, interval = l.silent || now.Sub(l.sentAt) >= timeout, resendEvery // the connection may have broken
	case l.fast(now):
		interval = fastInterval / 2
	}
	if l.seq != 0 && now.Sub(l.resentAt) < interval {
		return p, false
	}
	if !l.waiting {
		l.seq, l.waiting, l.sentAt, l.askedAt = l.seq+1, true, now, now
	}
	l.resentAt, p = now, Probe{Seq: l.seq, Urgent: l.late > 0, Padding: padding}
	if l.silent || l.seq%jumboEvery == 1 {
		p.Padding = jumboPadding
	}
	return p, true
}

// judge updates down, and reports whether silence is about to set it. ttl is 0 while short leases are off.
func (l *link) judge(now sharding.Instant, ttl time.Duration) (soon bool) {
	timeout := max(minDownAfter, time.Duration(downAfterTTL*float64(ttl)))
	if !l.answered {
		timeout += dialTimeout
	} else if now.Sub(l.slowestAt) < recentFor {
		timeout += min(l.slowest, timeout)
	}
	silence := now.Sub(l.sentAt)
	l.down = ttl > 0 && (l.down || l.refused || l.waiting && silence >= timeout)
	return ttl > 0 && !l.down && l.waiting && silence+Interval >= timeout
}

// echoed takes an echo. Its time is no sample if it includes a dial or a pause of either process.
func (l *link) echoed(now sharding.Instant, seq uint32, paused bool) {
	if !l.waiting || seq != l.seq {
		return
	}
	rtt := now.Sub(l.sentAt)
	if l.answered && !l.down && (rtt >= l.slowest || now.Sub(l.slowestAt) > recentFor/2) {
		l.slowest, l.slowestAt = rtt, now
	}
	if l.answered && !paused {
		l.sample(rtt)
	} else if l.late > 0 && (!l.lossy || rtt < l.fastest+lateAfter) {
		// Otherwise starvation would keep a link lossy, and at the fast rate, which adds to the load.
		l.samples = slices.Delete(l.samples, 0, 1)
		l.recount()
	}
	l.waiting, l.silent, l.answered, l.refused, l.down = false, false, true, false, false
}

func (l *link) sample(rtt time.Duration) {
	if len(l.samples) == linkSamples {
		l.samples = slices.Delete(l.samples, 0, 1)
	}
	l.samples = append(l.samples, rtt)
	l.recount()
}

func (l *link) recount() {
	l.fastest, l.late = slices.Min(l.samples), 0
	for _, s := range l.samples {
		if s >= l.fastest+lateAfter {
			l.late++
		}
	}
	l.lossy = l.late >= lossyFrom || l.lossy && l.late > lossyUntil
}
