package health

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
)

const month = 30 * 24 * time.Hour

// voters are Monitors that probe each other without delay.
type voters struct {
	t        *testing.T
	now      sharding.Instant
	members  []sharding.Member
	monitors []*Monitor
	steps    []time.Duration
	old      bool // echoes have no votes
	cut      bool // no probe arrives
}

func newVoters(t *testing.T, steps ...time.Duration) *voters {
	v := &voters{t: t, now: 1}
	for _, step := range steps {
		v.join(step)
	}
	return v
}

func (v *voters) join(step time.Duration) {
	self := member(string(rune('a' + len(v.members))))
	v.members, v.steps = append(v.members, self), append(v.steps, step)
	v.monitors = append(v.monitors, NewMonitor(self, Mutations{}))
}

const trueOffset = 600 * month

func (v *voters) wall(i int) int64 { return int64(v.now) + int64(trueOffset+v.steps[i]) }

// expect runs for some time, and checks how far the time that each node uses is ahead.
func (v *voters) expect(after time.Duration, want ...time.Duration) {
	v.t.Helper()
	got := make([]time.Duration, len(v.monitors))
	for end := v.now.Add(after); v.now < end; v.now = v.now.Add(Interval) {
		for i, m := range v.monitors {
			got[i] = m.JudgeClock(v.now, v.wall(i)).Offset - trueOffset
			m.SetPeers(v.members, nil)
			for _, s := range m.Tick(v.now, Input{}).Probes {
				v.answer(i, s)
			}
		}
	}
	require.Equal(v.t, want, got)
}

func (v *voters) answer(from int, s Send) {
	to := int(s.To.Node[0] - 'a')
	echo, _ := v.monitors[to].Receive(v.now, v.members[from], s.Probe)
	if !v.old {
		echo.Vote = v.monitors[to].Vote(v.now, v.wall(to))
	}
	echo, err := DecodeProbe(echo.Append(nil))
	require.NoError(v.t, err)
	if !v.cut {
		v.monitors[from].Receive(v.now, s.To, echo)
	}
}

func TestAMinorityNeverSetsTheTime(t *testing.T) {
	for _, step := range []time.Duration{month, -month} {
		for _, nodes := range []int{2, 3} {
			right := make([]time.Duration, nodes)
			v := newVoters(t, right...)
			v.expect(time.Second, right...)
			v.steps[0] = step
			v.expect(Interval, right...)
			v.expect(2*StepHold, right...)
			require.Equal(t, step, v.monitors[0].clock.status.Skew)
			require.Empty(t, v.monitors[1].clock.status.Fault())
			v.cut = true
			v.expect(2*StepHold, right...)
		}
	}
}

func TestACommonStepIsAdoptedIfItLasts(t *testing.T) {
	for nodes := 1; nodes <= 3; nodes++ {
		for _, old := range []bool{false, true} {
			before, after := make([]time.Duration, nodes), make([]time.Duration, nodes)
			v := newVoters(t, before...)
			v.old = old
			v.expect(time.Second, before...)
			for i := range after {
				v.steps[i], after[i] = month, month
				v.expect(time.Second, before...)
			}
			v.expect(StepHold-time.Minute, before...)
			v.expect(2*time.Minute, after...)
			require.Empty(t, v.monitors[0].clock.status.Fault())
		}
	}
}

func TestANewNodeFollowsTheOlderClock(t *testing.T) {
	v := newVoters(t, 0)
	v.expect(time.Minute, 0)
	v.join(month)
	v.expect(time.Second, 0, 0)
}

func TestATieIsReported(t *testing.T) {
	v := newVoters(t, 0, month)
	v.expect(time.Minute, 0, month)
	require.Equal(t, -month, v.monitors[0].clock.status.Disputed)
	v.join(0)
	v.expect(time.Second, 0, 0, 0)
}

// The monotonic clock of a paused machine may stand still. Its wall clock is then right to jump.
func TestAStepToThePeersIsAdoptedAtOnce(t *testing.T) {
	v := newVoters(t, 0, 0)
	v.expect(time.Minute, 0, 0)
	v.monitors[0].clock.status.Offset -= time.Hour
	v.expect(time.Second, 0, 0)
	require.Empty(t, v.monitors[0].clock.status.Fault())
}

// Machines that boot together may all start with a wrong time, which NTP then corrects.
func TestAClockThatStartsAheadIsCorrectedSoon(t *testing.T) {
	v := newVoters(t, month, month)
	v.expect(2*time.Second, month, month)
	v.steps = []time.Duration{0, 0}
	v.expect(4*time.Second, 0, 0)
}
