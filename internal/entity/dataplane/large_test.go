package dataplane

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// sized replies with as many bytes as it is asked for.
type sized struct{}

func (sized) Receive(_ sharding.Context, size int) (json.RawMessage, error) {
	return json.RawMessage(`"` + strings.Repeat("x", size-3) + `"`), nil // the third byte names the format
}

// The limit on a reply, and the error beyond it, are the same through the owner and through another node.
func TestReplyLimitIsTheSameEverywhere(t *testing.T) {
	if testing.Short() {
		t.Skip("encodes replies of 16 MiB")
	}
	w := newWorld(t, "asker*")
	w.start(sharding.Member{Node: "owner", Incarnation: sharding.NewIncarnation()}, true, func(c *Config) {
		c.Types[0].Kind = sharding.NewKind("sized", func(sharding.Context) sharding.Entity[int, json.RawMessage] {
			return sized{}
		}, sharding.Options[int, json.RawMessage]{})
	})
	ask := func(n *node, size int) (int, error) {
		message := fmt.Append([]byte{byte(sharding.FormatJSON)}, size)
		reply, err := n.Ask(t.Context(), "t", "e", message, protocol.Command{})
		return len(reply), err
	}
	require.Eventually(t, func() bool { _, err := ask(w.node("asker"), 10); return err == nil }, patience, poll)
	for _, n := range w.all() {
		size, err := ask(n, protocol.MaxReply)
		require.NoError(t, err, n.self)
		assert.Equal(t, protocol.MaxReply, size)
		_, err = ask(n, protocol.MaxReply+1)
		assert.ErrorContains(t, err, "has handled the message, but its answer of 16777217 bytes could not be sent: "+
			"at most 16777216 are allowed", n.self)
	}
}

type queueFull struct{ error }

func (queueFull) QueueFull() {}

// Replies that find the queue to their node full are sent once it has space.
func TestRepliesWaitForAFullQueue(t *testing.T) {
	w := newWorld(t, "a", "b")
	_, err := w.node("a").ask(t, "e", probeMsg{})
	require.NoError(t, err)
	owner, _ := w.owner("e")
	from := w.other(owner)
	w.mu.Lock()
	w.cut[wire{owner.self, from.self, false}] = queueFull{errCut}
	w.mu.Unlock()
	const asks = 5
	done := make(chan error, asks)
	for range asks {
		go func() { _, err := from.ask(t, "e", probeMsg{Add: 1}); done <- err }()
	}
	delayed := func(want int) func() bool {
		return func() bool {
			owner.backlog.mu.Lock()
			defer owner.backlog.mu.Unlock()
			return len(owner.backlog.queues[from.self]) == want && (owner.backlog.bytes > 0) == (want > 0)
		}
	}
	require.Eventually(t, delayed(asks), patience, poll)
	w.mu.Lock()
	clear(w.cut)
	w.mu.Unlock()
	for range asks {
		require.NoError(t, <-done)
	}
	require.Eventually(t, delayed(0), patience, poll)
}

// While shards have no owner, a flooded entity leaves buffer space to its shard, and a flooded shard to the others.
func TestFloodLeavesBufferSpace(t *testing.T) {
	w := newWorld(t, "a")
	n := w.start(sharding.Member{Node: "full", Incarnation: sharding.NewIncarnation()}, false, func(c *Config) {
		c.MaxBytes, c.Sender = 1<<20, deaf{} // it never hears of an owner
		c.Types = []Type{{Info: protocol.RegionInfo{Type: "t", NumShards: 2}}}
	})
	var ids [2][]string // by shard
	for i := range 4000 {
		id := fmt.Sprint(i)
		ids[sharding.ShardOf(id, 2)] = append(ids[sharding.ShardOf(id, 2)], id)
	}
	refused := func(count int, id func(i int) string) uint64 {
		before := n.Budget().Refused()
		for i := range count {
			require.NoError(t, n.Tell("t", id(i), make([]byte, 1000), protocol.Command{}))
		}
		handled := make(chan struct{})
		n.shell("t").inbox.Put(regionItem{call: func() { close(handled) }})
		<-handled
		return n.Budget().Refused() - before
	}
	assert.NotZero(t, refused(1500, func(int) string { return ids[0][0] }))
	assert.Zero(t, refused(20, func(int) string { return ids[0][1] }), "another entity of the shard")
	assert.NotZero(t, refused(1500, func(i int) string { return ids[0][i] }))
	assert.Zero(t, refused(20, func(int) string { return ids[1][0] }), "another shard")
}
