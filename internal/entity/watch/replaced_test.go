package watch

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// restorableLog adds marks to a fakeLog. A restore replaces the entries after position 2.
type restorableLog struct {
	*fakeLog
	restores atomic.Uint32
}

func (l *restorableLog) markAt(position uint64) keeper.LogMark {
	switch {
	case position == 0:
		return 0
	case position <= 2:
		return keeper.NewLogMark(1, uint32(position))
	}
	return keeper.NewLogMark(1, uint32(position)+1000*l.restores.Load())
}

func (l *restorableLog) Ask(ctx context.Context, t sharding.TypeName, id string, payload []byte, c protocol.Command) (
	[]byte, error,
) {
	reply, err := l.fakeLog.Ask(ctx, t, id, payload, c)
	q, _ := keeper.DecodeLog[keeper.LogQuery](payload)
	p, _ := keeper.DecodeLog[keeper.LogPage](reply)
	if p.Replaced = !q.Mark.Matches(l.markAt(q.After)); p.Replaced {
		p.Entries = nil
	}
	for _, e := range p.Entries {
		p.Marks = append(p.Marks, l.markAt(e.Position))
	}
	p.StartMark = l.markAt(p.Start())
	return keeper.EncodeLog(p), err
}

// The log has grown past the followers by the time that their node sees it again.
func TestOpenFollowersNoticeAReplacedLog(t *testing.T) {
	runLog(t, func(t *testing.T, f *fakeLog) {
		l := &restorableLog{fakeLog: f}
		l.plane = l
		l.set(2)
		early, current := l.follow(t, 0), l.follow(t, 0)
		early.reaches(t, 2)
		l.set(5)
		current.reaches(t, 5)

		l.restores.Add(1)
		fresh := l.follow(t, 3) // the tail still has the old entries
		fresh.reaches(t, 5)
		l.set(9)
		require.True(t, rpc.HasKind(current.read(t), problem.LogReplaced))
		for _, last := range []int{9, 12} {
			l.set(last)
			early.reaches(t, last)
			fresh.reaches(t, last)
		}
	})
}
