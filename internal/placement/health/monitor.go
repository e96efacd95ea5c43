package health

import (
	"cmp"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const (
	// Interval is the time between the probes of a healthy link.
	Interval     = 250 * time.Millisecond
	fastInterval = 25 * time.Millisecond // after a late echo, to tell loss from chance quickly
	reportEvery  = time.Second

	// A tick that is so late shows that the process was paused.
	pauseAfter = 50 * time.Millisecond
	// Ticks that are so late on average show that it is starved of processor time. A round trip waits for the scheduler
	// many times, so it can be late without any long pause.
	starvedAfter = 5 * time.Millisecond
	lagTicks     = 8 // in that moving average

	// A node probes so many peers on each side of it, in the order of names: all peers in a cluster of up to nine. It
	// also probes those to which a connection has broken, up to maxLinks in all.
	neighbors = 4
	maxLinks  = 32

	syncSamples = 5
	// One sync that takes so long counts without the others, because the median would need many seconds to follow.
	stalledSync = 500 * time.Millisecond
)

// Monitor is one node's observer.
type Monitor struct {
	self  sharding.Member
	off   Mutations
	links []*link
	clock clock

	due      sharding.Instant // of the next tick
	fast     bool             // it ticks often enough to notice every pause that makes an echo late
	urgent   sharding.Instant // until then, some peer wants that
	pausedAt sharding.Instant // the end of the last pause
	lag      time.Duration    // of its ticks, on average

	syncs     []time.Duration
	syncBegan sharding.Instant // 0: no sync is in progress

	report     *protocol.HealthReport // the last one
	reportedAt sharding.Instant
	reportedTo sharding.Member
}

// NewMonitor returns a Monitor without peers.
func NewMonitor(self sharding.Member, off Mutations) *Monitor { return &Monitor{self: self, off: off} }

// Input is what a node knows at a tick.
type Input struct {
	// SchedulingDelay is how long a goroutine has just waited for a processor, as those that carry probes do.
	SchedulingDelay time.Duration

	Leader       sharding.Member
	LeaseTTL     time.Duration // while short leases are on; otherwise 0, and no link counts as down
	DiskFault    string
	LogFault     string
	ClockFault   string
	Dependencies []protocol.DependencyReport
}

// Send is a probe with its destination.
type Send struct {
	To    sharding.Member
	Probe Probe
}

// Output is what a tick asks for.
type Output struct {
	Probes []Send
	Report *protocol.HealthReport // for the leader; nil: none is due
	Next   time.Duration          // until the next tick

	LeaderDown bool
}

// SetPeers selects the links to probe. members are sorted, and include this node. broken are those to which a
// connection has failed recently.
func (m *Monitor) SetPeers(members, broken []sharding.Member) {
	m.links = slices.DeleteFunc(m.links, func(l *link) bool { return !slices.Contains(members, l.peer) })
	for _, l := range m.links {
		l.wanted = l.troubled()
	}
	want := func(peer sharding.Member, add bool) {
		if l := m.link(peer); l != nil {
			l.wanted = true
		} else if add && peer.Node != m.self.Node {
			m.links = append(m.links, &link{peer: peer, wanted: true})
		}
	}
	at, n := slices.Index(members, m.self), len(members)
	for d := 1; at >= 0 && d <= min(neighbors, n); d++ {
		want(members[(at+d)%n], true)
		want(members[(at+n-d)%n], true)
	}
	for _, peer := range broken {
		want(peer, len(m.links) < maxLinks && slices.Contains(members, peer))
	}
	m.links = slices.DeleteFunc(m.links, func(l *link) bool { return !l.wanted })
}

func (m *Monitor) link(peer sharding.Member) *link {
	if i := slices.IndexFunc(m.links, func(l *link) bool { return l.peer == peer }); i >= 0 {
		return m.links[i]
	}
	return nil
}

// Refused records that a peer has refused a connection, and reports whether that is news, which needs a Tick.
func (m *Monitor) Refused(peer sharding.Member) (news bool) {
	if l := m.link(peer); l != nil {
		news, l.refused = !l.refused, true
	}
	return news
}

// Silent returns the peers whose probes go unanswered.
func (m *Monitor) Silent() (peers []sharding.Member) {
	for _, l := range m.links {
		if l.silent {
			peers = append(peers, l.peer)
		}
	}
	return peers
}

// noticePause keeps a pause of this process from counting against its peers or its disk.
func (m *Monitor) noticePause(now sharding.Instant) {
	pause := now.Sub(m.due)
	if m.due == 0 || pause < pauseAfter || m.off.Pauses {
		return
	}
	m.due, m.pausedAt, m.lag = now, now, m.lag+pauseAfter/lagTicks
	for _, l := range m.links {
		l.sentAt = min(l.sentAt.Add(pause), now)
	}
	if m.syncBegan != 0 {
		m.syncBegan = min(m.syncBegan.Add(pause), now)
	}
}

// Receive takes a probe, and returns its echo unless it is one.
func (m *Monitor) Receive(now sharding.Instant, from sharding.Member, p Probe) (echo Probe, ok bool) {
	m.noticePause(now)
	starved := m.lag >= starvedAfter && !m.off.Pauses
	switch l := m.link(from); {
	case l == nil:
	case p.Echo:
		l.takeVote(now, p)
		l.echoed(now, p.Seq, p.Paused || starved || m.pausedAt >= l.sentAt || m.off.Loss)
	case p.Urgent:
		l.urgent = now.Add(time.Second)
	}
	if p.Urgent {
		m.urgent = now.Add(time.Second)
	}
	paused := starved || m.pausedAt != 0 && now.Sub(m.pausedAt) < lateAfter || p.Urgent && !m.fast
	return Probe{Seq: p.Seq, Echo: true, Paused: paused}, !p.Echo
}

// SyncBegan and SyncEnded enclose a test write to the node's disk.
func (m *Monitor) SyncBegan(now sharding.Instant) { m.syncBegan = now }

// SyncEnded follows SyncBegan.
func (m *Monitor) SyncEnded(now sharding.Instant) {
	m.noticePause(now)
	m.syncs = append(m.syncs[max(len(m.syncs)-syncSamples+1, 0):], max(now.Sub(m.syncBegan), time.Microsecond))
	m.syncBegan = 0
}

// syncTime is the median of the last syncs, or the time of the latest if that has stalled or hangs.
func (m *Monitor) syncTime(now sharding.Instant) (d time.Duration) {
	if len(m.syncs) > 0 {
		d = median(slices.Clone(m.syncs))
		if last := m.syncs[len(m.syncs)-1]; last > stalledSync {
			d = max(d, last)
		}
	}
	if age := now.Sub(m.syncBegan); m.syncBegan != 0 && age > time.Second {
		d = max(d, age)
	}
	return d
}

// median sorts its argument, and returns the lower median.
func median(ds []time.Duration) time.Duration {
	slices.Sort(ds)
	return ds[(len(ds)-1)/2]
}

// Tick must be called again after Output.Next.
func (m *Monitor) Tick(now sharding.Instant, in Input) Output {
	m.noticePause(now)
	if m.due != 0 {
		m.lag += (max(now.Sub(m.due), min(in.SchedulingDelay, pauseAfter)) - m.lag) / lagTicks
	}
	m.clock.probing = cmp.Or(m.clock.probing, max(now, 1))
	out := Output{Next: Interval}
	m.fast = now < m.urgent
	r := &protocol.HealthReport{
		SyncMicros: uint64(m.syncTime(now).Microseconds()), DiskFault: in.DiskFault, LogFault: in.LogFault,
		Dependencies: in.Dependencies, ClockFault: in.ClockFault,
	}
	for _, l := range m.links {
		if p, due := l.tick(now); due {
			if m.off.Padding {
				p.Padding = 0
			}
			out.Probes = append(out.Probes, Send{l.peer, p})
		}
		m.fast = m.fast || l.fast(now)
		if soon := l.judge(now, in.LeaseTTL); soon || l.down && l.peer == in.Leader { // the next leader needs a report
			out.Next, out.LeaderDown = fastInterval, out.LeaderDown || l.down
		}
		if l.answered || l.silent || l.down {
			r.Links = append(r.Links, protocol.LinkReport{
				Peer: l.peer, Silent: l.silent, Lossy: l.lossy, Late: uint8(100 * l.late / linkSamples), Down: l.down,
			})
		}
	}
	if m.report == nil || in.Leader != m.reportedTo || now.Sub(m.reportedAt) >= reportEvery || differ(r, m.report) {
		m.report, m.reportedAt, m.reportedTo, out.Report = r, now, in.Leader, r
	}
	if m.fast {
		out.Next = fastInterval
	}
	m.due = now.Add(out.Next)
	return out
}

// differ reports whether something has begun or ceased to fail.
func differ(a, b *protocol.HealthReport) bool {
	sameLink := func(x, y protocol.LinkReport) bool {
		return x.Silent == y.Silent && x.Lossy == y.Lossy && x.Down == y.Down
	}
	sameDependency := func(x, y protocol.DependencyReport) bool {
		return x.Starting == y.Starting && (x.Error == "") == (y.Error == "")
	}
	stalls := func(r *protocol.HealthReport) bool { return r.SyncMicros > uint64(stalledSync.Microseconds()) }
	return a.DiskFault != b.DiskFault || (a.LogFault == "") != (b.LogFault == "") || stalls(a) != stalls(b) ||
		(a.ClockFault == "") != (b.ClockFault == "") ||
		!slices.EqualFunc(a.Links, b.Links, sameLink) ||
		!slices.EqualFunc(a.Dependencies, b.Dependencies, sameDependency)
}
