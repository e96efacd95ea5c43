//go:build unix

package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// The Sends of one turn share a batch, and each of its refusals counts.
func TestRefusedSendsBecomeDeadLetters(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const sends = 5
		c := newPantry(t, "")
		c.more = []sharding.Kind{durable.New("jar", durable.Options[jar]{},
			durable.On(jarFill, func(_ *jar, _ *durable.Turn, n int) (jarView, error) {
				if n > 0 {
					return jarView{}, &durable.Error{Code: "full", Text: "no room"}
				}
				return jarView{}, nil
			}),
			durable.On(jarPass, func(_ *jar, t *durable.Turn, to string) (jarView, error) {
				for n := range sends + 1 {
					jarFill.Send(t, durable.Type[jar]("jar").Ref(to), n, nil)
				}
				return jarView{}, nil
			}))}
		m := c.start(c.single("jar", 8))
		c.settled()
		before := len(m.admin.Ready().Warnings)
		_, err := jarPass.Ask(t.Context(), m.Node, durable.Type[jar]("jar").Ref("sender"), "a/b")
		require.NoError(t, err)
		bubble.Sleep(time.Second)

		letters, total := m.DeadLetters()
		require.EqualValues(t, sends, total)
		assert.Equal(t, "a/b", letters[0].Entity)
		assert.Equal(t, sharding.ShardOfEntity("a/b", "", 8), letters[0].Shard)
		assert.Regexp(t, `^refused: .*jar/sender.*full`, letters[0].Reason)
		view, err := client.Get(t.Context(), m.api(t), spec.DeadLetters)
		require.NoError(t, err)
		view.Restrict(false)
		assert.NotRegexp(t, "sender|a/b|no room", view.Letters[0], "the read token sees no IDs and no text of users")
		all, err := client.Get(t.Context(), m.api(t), spec.AllDeadLetters)
		require.NoError(t, err)
		assert.Equal(t, sends, all.Recent)
		all.Restrict(false)
		assert.Equal(t, view.Letters[0], all.Letters[0].DeadLetterView)
		assert.EqualValues(t, sends, m.data.RefusedSends("jar"))
		assert.Len(t, m.admin.Ready().Warnings, before+1)
		assert.True(t, m.admin.Ready().Ready)

	})
}
