package watch

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// fakeLog is a fake whose value is the last position of a log.
type fakeLog struct {
	*fake
	trimmed uint64
}

var entryValue = bytes.Repeat([]byte("1"), 4<<10)

func runLog(t *testing.T, test func(*testing.T, *fakeLog)) {
	run(t, func(t *testing.T, f *fake) {
		l := &fakeLog{fake: f}
		f.plane = l
		test(t, l)
	})
}

func (l *fakeLog) Ask(_ context.Context, _ sharding.TypeName, _ string, payload []byte, _ protocol.Command) (
	[]byte, error,
) {
	q, err := keeper.DecodeLog[keeper.LogQuery](payload)
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reads++
	p := keeper.LogPage{First: l.trimmed + 1, Last: uint64(l.value), After: q.After}
	for at := max(q.After, l.trimmed); at < p.Last && len(p.Entries) < q.Bytes/len(entryValue); at++ {
		p.Entries = append(p.Entries, contract.Entry{Position: at + 1, Value: entryValue})
	}
	return keeper.EncodeLog(p), l.err
}

// reader checks that a follower gets consecutive entries, unless it is told of a gap.
type reader struct {
	Follower
	position uint64
	gaps     []uint64 // the last position of each
	more     <-chan struct{}
}

func (l *fakeLog) follow(t *testing.T, after uint64) *reader {
	f, err := l.FollowLog("t", "x", Start{Query: keeper.LogQuery{After: after}})
	require.NoError(t, err)
	return &reader{Follower: f, position: after, more: atOnce}
}

// read takes batches for as long as the follower announces some. No time passes.
func (r *reader) read(t *testing.T) error {
	for {
		synctest.Wait()
		select {
		case <-r.more:
		default:
			return nil
		}
		b, err := r.Next(t.Context())
		if err != nil {
			return err
		}
		if r.more = b.More; b.Trimmed {
			r.position, r.gaps = b.After, append(r.gaps, b.After)
		}
		for _, e := range b.Entries {
			r.position++
			require.Equal(t, r.position, e.Position)
		}
	}
}

func (r *reader) reaches(t *testing.T, position int) {
	t.Helper()
	require.NoError(t, r.read(t))
	require.EqualValues(t, position, r.position)
}

func TestFollowersShareABoundedTail(t *testing.T) {
	runLog(t, func(t *testing.T, l *fakeLog) {
		a, b, slow := l.follow(t, 0), l.follow(t, 0), l.follow(t, 0)
		for _, r := range []*reader{a, b, slow} {
			r.reaches(t, 0)
		}
		l.locked(func() { l.reads = 0 })
		for last := 50; last <= 500; last += 50 {
			l.set(last)
			a.reaches(t, last)
			b.reaches(t, last)
			require.LessOrEqual(t, l.tailBytes.Load(), int64(tailBytes+feedBytes))
		}
		l.locked(func() { assert.Equal(t, 10, l.reads) })
		slow.reaches(t, 500) // from behind the tail
		assert.Empty(t, slow.gaps)

		pass(tailLife)
		assert.Zero(t, l.tailBytes.Load())
		l.set(501)
		for _, r := range []*reader{a, b, slow} {
			r.reaches(t, 501)
			r.Close()
		}
		synctest.Wait()
		assert.Zero(t, l.tailBytes.Load())
		assert.Empty(t, l.feeds)
	})
}

func TestFollowersAreToldOfTrims(t *testing.T) {
	runLog(t, func(t *testing.T, l *fakeLog) {
		early := l.follow(t, 0)
		early.reaches(t, 0)
		l.locked(func() { l.trimmed, l.value = 4, 6 })
		l.set(6)
		early.reaches(t, 6)
		late, inTime := l.follow(t, 3), l.follow(t, 4)
		late.reaches(t, 6)
		inTime.reaches(t, 6)
		l.locked(func() { l.trimmed, l.value = 7, 7 }) // a turn has appended, and deleted the entity
		l.set(7)
		for _, r := range []*reader{early, late, inTime} {
			r.reaches(t, 7)
		}
		assert.Equal(t, [][]uint64{{4, 7}, {4, 7}, {7}}, [][]uint64{early.gaps, late.gaps, inTime.gaps})
	})
}

func TestFollowerOutlastsAnOutageButNotARestore(t *testing.T) {
	runLog(t, func(t *testing.T, l *fakeLog) {
		r := l.follow(t, 0)
		r.reaches(t, 0)
		l.locked(func() { l.err = sharding.ErrUnavailable })
		l.set(5)
		pass(time.Minute)
		r.reaches(t, 0)
		l.locked(func() { l.err = nil })
		pass(maxBackoff)
		r.reaches(t, 5)
		l.set(2)
		require.True(t, rpc.HasKind(r.read(t), problem.Conflict))
	})
}

// Otherwise the stream would look like that of an idle log.
func TestFollowerEndsAtAnUnreadableEntry(t *testing.T) {
	runLog(t, func(t *testing.T, l *fakeLog) {
		r := l.follow(t, 0)
		r.reaches(t, 0)
		l.locked(func() { l.err = &sharding.EntityError{Text: "entry 1 of the log cannot be read"} })
		l.set(1)
		require.ErrorContains(t, r.read(t), "entry 1 of the log cannot be read")
	})
}

func TestFollowerEndsOnANodeThatIsCutOff(t *testing.T) {
	runLog(t, func(t *testing.T, l *fakeLog) {
		r := l.follow(t, 0)
		r.reaches(t, 0)
		l.cutOff.Store(true)
		l.locked(func() { l.err = sharding.ErrUnavailable })
		l.set(1)
		require.ErrorIs(t, r.read(t), sharding.ErrUnavailable)
	})
}

// Otherwise a reader that polls after a restore would miss the entries up to its position.
func TestPageAheadOfTheLog(t *testing.T) {
	runLog(t, func(t *testing.T, l *fakeLog) {
		l.set(3)
		for after, ahead := range map[uint64]bool{3: false, 4: true, keeper.LogEnd: false} {
			_, err := l.ReadLog(t.Context(), "t", "x", keeper.LogQuery{After: after})
			assert.Equal(t, ahead, rpc.HasKind(err, problem.Conflict), "after %d: %v", after, err)
		}
	})
}
