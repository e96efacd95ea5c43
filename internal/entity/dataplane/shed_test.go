package dataplane

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/admission"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// The caller's node applies an owner's refusal to that owner's shards, for a while, and only to impatient asks.
func TestCallersNodeRefusesForAnOverloadedOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a", "b")
		n, ids := w.node("a"), map[*node]string{}
		for i := 0; len(ids) < 2; i++ {
			_, err := n.ask(t, fmt.Sprint(i), probeMsg{})
			require.NoError(t, err)
			owner, _ := w.owner(fmt.Sprint(i))
			ids[owner] = fmt.Sprint(i)
		}
		busy, idle, s := ids[w.node("b")], ids[n], n.shells()[0]
		hear := func(why error) {
			r := refusalReply(0, protocol.StatusUnavailable, why)
			_, err := n.outcome(s.typ, s.shardOf(busy), r)
			require.ErrorIs(t, err, sharding.ErrOverloaded)
			s.noteRefusal(s.shardOf(busy), 2*time.Second, &r, err)
		}
		ask := func(id string, timeout time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			_, err := n.askFor(ctx, id, probeMsg{})
			return err
		}
		hear(admission.EntityRefusal(time.Minute, 9))
		require.NoError(t, ask(busy, 2*time.Second), "one entity's backlog says nothing about the others")

		// The owner goes on to refuse all of 100 asks a second.
		for range 100 {
			hear(admission.TypeRefusal(time.Second))
			_ = ask(busy, 2*time.Second)
			<-time.After(10 * time.Millisecond)
		}
		var refusal error
		for i := 0; refusal == nil && i < 100; i++ {
			refusal = ask(busy, 2*time.Second)
		}
		assert.ErrorIs(t, refusal, sharding.ErrOverloaded)
		assert.ErrorIs(t, n.Shed(s.typ, busy, 2*time.Second), sharding.ErrUnavailable)
		assert.NoError(t, ask(busy, 5*time.Second))
		assert.NoError(t, ask(idle, 2*time.Second))
		<-time.After(time.Second)
		for range 100 {
			require.NoError(t, ask(busy, 2*time.Second))
		}
	})
}
