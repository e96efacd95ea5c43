package health

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

func member(name string) sharding.Member { return sharding.Member{Node: sharding.NodeID(name)} }

// probeFor runs a Monitor with one peer, whose echoes take rtt, or never come if that is negative. It returns the time
// until the link is first reported as bad, and that report.
func probeFor(limit time.Duration, rtt func(Probe) time.Duration) (time.Duration, protocol.LinkReport) {
	return probeWithLag(limit, 0, rtt)
}

// probeWithLag is probeFor in a process whose ticks are late.
func probeWithLag(limit, lag time.Duration, rtt func(Probe) time.Duration) (time.Duration, protocol.LinkReport) {
	a, b := member("a"), member("b")
	m := NewMonitor(a, Mutations{})
	m.SetPeers([]sharding.Member{a, b}, nil)
	var echo Probe
	var echoAt sharding.Instant
	for now := sharding.Instant(1); time.Duration(now) < limit; {
		out := m.Tick(now, Input{})
		if r := out.Report; r != nil && len(r.Links) > 0 && (r.Links[0].Silent || r.Links[0].Lossy) {
			return time.Duration(now), r.Links[0]
		}
		for _, s := range out.Probes {
			if d := rtt(s.Probe); d >= 0 && echoAt == 0 {
				echo, echoAt = Probe{Seq: s.Probe.Seq, Echo: true}, now.Add(d)
			}
		}
		if now = now.Add(out.Next + lag); echoAt != 0 && echoAt <= now {
			m.Receive(echoAt, b, echo)
			echoAt = 0
		}
	}
	return limit, protocol.LinkReport{}
}

func losing(percent int, distance time.Duration, seed uint64) func(Probe) time.Duration {
	rng := rand.New(rand.NewPCG(seed, 0))
	return func(Probe) time.Duration {
		if rng.IntN(100) < percent {
			return distance + 205*time.Millisecond
		}
		return distance
	}
}

func TestHeavyLossIsNoticedAndLightLossIsNot(t *testing.T) {
	for seed := range uint64(20) {
		_, r := probeFor(10*time.Second, losing(36, time.Millisecond, seed))
		assert.True(t, r.Lossy, "a fifth in each direction")
		_, r = probeFor(10*time.Minute, losing(1, time.Millisecond, seed))
		assert.Zero(t, r)
	}
}

func TestStarvationIsNoLoss(t *testing.T) {
	_, r := probeWithLag(time.Minute, pauseAfter/2, losing(36, time.Millisecond, 0))
	assert.Zero(t, r)
}

func TestDistanceIsNoFault(t *testing.T) {
	_, r := probeFor(time.Minute, losing(0, 400*time.Millisecond, 0))
	assert.Zero(t, r)
}

func TestDroppedJumboFramesAreNoticed(t *testing.T) {
	stalled := false
	after, r := probeFor(time.Minute, func(p Probe) time.Duration {
		if stalled = stalled || p.Seq > 1 && p.Padding > 8000; stalled {
			return -1
		}
		return time.Millisecond
	})
	assert.True(t, r.Silent)
	assert.Less(t, after, 5*time.Second)
}

func TestPauseBlamesNeitherPeersNorDisk(t *testing.T) {
	a, b := member("a"), member("b")
	m := NewMonitor(a, Mutations{})
	m.SetPeers([]sharding.Member{a, b}, nil)
	now := sharding.Instant(1)
	m.Receive(now, b, Probe{Echo: true, Seq: m.Tick(now, Input{}).Probes[0].Probe.Seq})
	now = now.Add(Interval)
	m.Tick(now, Input{})
	m.SyncBegan(now)
	r := m.Tick(now.Add(time.Minute), Input{}).Report
	assert.Equal(t, &protocol.HealthReport{Links: []protocol.LinkReport{{Peer: b}}}, r)
}

func TestStalledSyncIsReportedAtOnce(t *testing.T) {
	m, now := NewMonitor(member("a"), Mutations{}), sharding.Instant(time.Hour)
	sync := func(ticks int) *protocol.HealthReport {
		m.SyncBegan(now)
		for range ticks {
			now = now.Add(Interval)
			m.Tick(now, Input{})
		}
		m.SyncEnded(now)
		return m.Tick(now, Input{}).Report
	}
	for range syncSamples {
		sync(0)
	}
	assert.EqualValues(t, 750_000, sync(3).SyncMicros)
	assert.EqualValues(t, 1, sync(0).SyncMicros)
}

func TestLargeClusterProbesNeighborsAndBrokenLinks(t *testing.T) {
	var all []sharding.Member
	for i := range 1000 {
		all = append(all, member(fmt.Sprintf("n%03d", i)))
	}
	m := NewMonitor(all[0], Mutations{})
	m.SetPeers(all, all[500:501])
	var probed []sharding.Member
	for _, s := range m.Tick(1, Input{}).Probes {
		probed = append(probed, s.To)
	}
	require.Len(t, probed, 2*neighbors+1)
	assert.Subset(t, probed, []sharding.Member{all[4], all[996], all[500]})
	m.SetPeers(all, all)
	assert.Len(t, m.links, maxLinks)
	m.SetPeers(all, nil)
	assert.Len(t, m.links, 2*neighbors)
}

func FuzzDecodeProbe(f *testing.F) {
	f.Add(Probe{Seq: 7, Urgent: true, Padding: 3}.Append(nil))
	f.Add([]byte{0xff})
	f.Add(Probe{Echo: true, Vote: Vote{Time: 1, Steady: -1}}.Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		p, err := DecodeProbe(b)
		if err != nil {
			return
		}
		again, err := DecodeProbe(p.Append(nil))
		require.NoError(t, err)
		require.Equal(t, p, again)
	})
}

func TestLossEndsDuringStarvation(t *testing.T) {
	l := &link{answered: true}
	l.sample(time.Millisecond)
	for range lossyFrom {
		l.sample(time.Second)
	}
	require.True(t, l.lossy)
	for range linkSamples {
		l.waiting = true
		l.echoed(l.sentAt.Add(time.Millisecond), l.seq, true)
	}
	assert.False(t, l.lossy)
}
