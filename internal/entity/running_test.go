package entity

import (
	"bytes"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
)

// One entity whose Stop hangs holds up only itself: all others have had theirs, and it is known by name, also after
// its shard was killed.
func TestAStopThatHangsIsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		hang, pool := make(chan struct{}), NewPool()
		var ended atomic.Int64
		r, stopped := slowRuntime(t, pool, &slow{receive: func(sharding.Context) {}, stop: func(ctx sharding.Context) {
			if ctx.ID() == "e7" {
				<-hang
			}
			ended.Add(1)
		}})
		r.setLogger(slog.New(slog.NewTextHandler(&log, nil)))
		for i := range many {
			tell(r, fmt.Sprint("e", i))
		}
		synctest.Wait()
		assert.Empty(t, r.Running())
		r.Stop(1, 1)
		time.Sleep(stuckAfter - time.Millisecond)
		r.Sweep()
		assert.Equal(t, many-1, int(ended.Load()))
		assert.Empty(t, log.String())
		time.Sleep(time.Second)
		r.Sweep()
		r.Sweep()
		assert.Equal(t, 1, bytes.Count(log.Bytes(), []byte("an entity does not stop")), log.String())
		assert.Contains(t, log.String(), "type=slow shard=1 entity=e7 in=Stop")

		is := func(why string) {
			all := r.Running()
			require.Len(t, all, 1, why)
			one := all[0]
			assert.Equal(t, []any{sharding.TypeName("slow"), sharding.ShardID(1), "e7", Stopping, true},
				[]any{one.Type, one.Shard, one.Entity, one.Doing, one.Ending}, why)
			assert.GreaterOrEqual(t, one.For, stuckAfter, why)
		}
		is("while its shard stops")
		r.Kill(1, 1)
		is("after its shard was killed")
		close(hang)
		synctest.Wait()
		assert.Empty(t, r.Running())
		assert.Empty(t, stopped, "a killed shard does not say that it has stopped")
		pool.Close()
	})
}

// What keeps a shard here is named whatever it is: a message that is not handled, or not answered.
func TestMessagesThatHoldUpTheEndAreNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, sharding.Options[msg, int]{})
		w.start(1, 1)
		w.send(1, 1, "blocks", msg{Do: "block"})
		w.send(1, 1, "later", msg{Do: "later"})
		later := <-w.later
		synctest.Wait()
		require.Len(t, w.Running(), 2)
		for _, one := range w.Running() {
			assert.Equal(t, map[string]Doing{"blocks": Receiving, "later": Answering}[one.Entity], one.Doing)
			assert.False(t, one.Ending)
		}
		var log bytes.Buffer
		w.setLogger(slog.New(slog.NewTextHandler(&log, nil)))
		w.now.Add(int64(time.Minute))
		w.extend(1, 1, time.Hour)
		w.Sweep()
		assert.Empty(t, log.String(), "nothing waits for them")
		w.Stop(1, 1)
		w.Sweep()
		assert.Contains(t, log.String(), "entity=blocks in=Receive")
		assert.Contains(t, log.String(), "entity=later in=Later")
		w.setLogger(slog.New(slog.DiscardHandler))
		later(1, nil)
		close(w.gate)
		synctest.Wait()
		assert.Len(t, w.stopped, 1)
		assert.Empty(t, w.Running())
	})
}
