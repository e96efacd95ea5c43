package watch

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// blackHole drops all asks while it is on.
type blackHole struct {
	Plane
	on atomic.Bool
}

func (b *blackHole) Ask(ctx context.Context, t sharding.TypeName, id string, payload []byte, c protocol.Command) (
	[]byte, error,
) {
	if b.on.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return b.Plane.Ask(ctx, t, id, payload, c)
}

func (f *fake) addBlackHole() *blackHole {
	b := &blackHole{Plane: f.plane}
	f.plane = b
	return b
}

// No notification arrives on a node that is cut off. A watch continues only while its entity is reachable.
func TestIdleWatchOnANodeThatIsCutOff(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		hole := f.addBlackHole()
		answers, _ := f.watch(t, "x", `{"get":1}`)
		require.Equal(t, "[0]", latest(answers))
		f.cutOff.Store(true)
		f.locked(func() { f.value = 1 })
		pass(time.Second)
		require.Equal(t, "[1]", latest(answers))

		hole.on.Store(true)
		late, _ := f.watch(t, "y", `{"get":1}`)
		pass(3 * time.Second)
		for _, ended := range []<-chan *Answer{answers, late} {
			require.Len(t, ended, 1)
			assert.True(t, rpc.HasKind((<-ended).Err, problem.Unavailable))
		}
	})
}

func TestIdleFollowerOnANodeThatIsCutOff(t *testing.T) {
	runLog(t, func(t *testing.T, l *fakeLog) {
		hole := l.addBlackHole()
		r := l.follow(t, 0)
		r.reaches(t, 0)
		hole.on.Store(true)
		l.cutOff.Store(true)
		began := time.Now()
		pass(2 * time.Second)
		require.True(t, rpc.HasKind(r.read(t), problem.Unavailable))
		assert.Equal(t, 2*time.Second, time.Since(began))
	})
}
