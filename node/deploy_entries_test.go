//go:build unix

package node

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/service/deploy"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// serveCards has a slot run version 2 of a service, whose command "put" stores an entry.
func serveCards[Old, Card any](t *testing.T, at *slot, release string, convert func(Old) (Card, bool)) {
	cards := durable.Collection[Card]{Name: "cards"}
	serveState(t, at, release, 2, durable.FromEntry[withCents](cards, convert),
		durable.On(durable.Command[withCents, Card, int]{Name: "put"},
			func(_ *withCents, t *durable.Turn, c Card) (int, error) { cards.Set(t, "a", c); return 0, nil }))
}

// There is no rollback from code that converts entries without a higher version. Code that adds a field keeps it.
func TestNoRollbackAfterEntriesAreConverted(t *testing.T) {
	type named struct{ Name string }
	type extended struct{ Name, Column string }
	type titled struct{ Title string }
	bubble.Test(t, func(t *testing.T) {
		c := newCheckedCluster(t, func(s *slot) {
			serveCards(t, s, "first", func(c named) (named, bool) { return c, false })
		})
		c.ask("ticket", "b", "put", `{"Name":"tea"}`)

		serveCards(t, c.slots[1], "added", func(c extended) (extended, bool) { return c, false })
		assert.Empty(t, c.warnings(deploy.Swap, c.slots[1].url, false))
		c.warnings(deploy.Rollback, "", false)

		serveCards(t, c.slots[2], "converted", func(c named) (titled, bool) { return titled{c.Name}, c.Name != "" })
		assert.Contains(t, c.warnings(deploy.Shadow, c.slots[2].url, false), `"cards"`)
		v, err := c.change(deploy.Promote, "", false)
		require.NoError(t, err)
		assert.False(t, v.Probation)
		_, err = c.change(deploy.Rollback, "", false)
		requireProblem(t, err, problem.Conflict, "no previous code")
	})
}
