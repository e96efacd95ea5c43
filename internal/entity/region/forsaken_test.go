package region

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Where nobody is left who could take a shard, those who wait for an answer hear so at once, and those who come later
// with the next tick. They had a minute.
func TestForsaken(t *testing.T) {
	r := New(Config{Self: member("a"), Type: "t", NumShards: 100, Hosts: true})
	at := sharding.Instant(time.Second)
	refused := func(commands []Command) (asks []uint64) {
		for _, c := range commands {
			if c, ok := c.(ReplyLocal); ok {
				assert.Equal(t, protocol.StatusUnavailable, c.Reply.Status)
				assert.Equal(t, DeadForsaken, string(c.Reply.Payload))
				asks = append(asks, c.Reply.Ask)
			}
		}
		return asks
	}
	ask := func(n uint64) []uint64 {
		return refused(r.Submit(at, &Submitted{
			Mode: protocol.Ask, Ask: n, Entity: "e0", Deadline: at.Add(time.Minute),
		}, nil))
	}
	assert.Empty(t, ask(7))
	assert.Equal(t, []uint64{7}, refused(r.Step(at, Forsaken{})))
	assert.Empty(t, ask(8))
	assert.Equal(t, []uint64{8}, refused(r.Step(at.Add(time.Millisecond), Ticked{})))
}
