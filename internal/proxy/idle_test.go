package proxy

import (
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

func TestQuestionsShareAScan(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := startOwner(t, func(http.ResponseWriter, *http.Request) { bubble.Sleep(time.Second) })
		a, b := activeKey(t, p, "a", &fakeLease{}), activeKey(t, p, "b", &fakeLease{})
		b.shard++
		isIdle := func(k *key) bool {
			return len(p.AnswerIdle(&protocol.AskIdle{Shards: []protocol.ShardEpoch{k.shardEpoch()}}).Idle) == 1
		}
		post(p, "a")
		require.True(t, isIdle(a))
		scanned := p.departures.usage[a.shardEpoch()]

		go post(p, "b")
		bubble.Sleep(10 * time.Millisecond)
		assert.False(t, isIdle(b), "its request has begun since the scan")
		assert.Same(t, scanned, p.departures.usage[a.shardEpoch()])

		bubble.Sleep(time.Second)
		assert.True(t, isIdle(b))
		assert.NotSame(t, scanned, p.departures.usage[a.shardEpoch()])
	})
}
