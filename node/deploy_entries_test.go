//go:build unix

package node

import (
	"net/http"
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

// A rollback from code that converts entries without a higher version must be forced, unless it only adds a field.
func TestRollbackAfterEntriesAreConverted(t *testing.T) {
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
		assert.True(t, v.Probation)
		_, err = c.change(deploy.Rollback, "", false)
		requireProblem(t, err, problem.Conflict, `"cards"`)
		c.warnings(deploy.Rollback, "", true)
	})
}

// Code that lacks an upgrade of the active code needs force, also if no entry of the older form is left.
func TestChangeToCodeThatUpgradesNoEntries(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCheckedCluster(t, func(s *slot) { serveState[withCents](t, s, "first", 2) })
		first, next := c.slots[0].url, c.slots[1].url
		c.ask("ticket", "b", "set", `{"Cents":1}`)
		serveCards(t, c.slots[1], "next", func(c withBalance) (withCents, bool) { return withCents{}, false })
		assert.Empty(t, c.warnings(deploy.Swap, next, false))
		for _, op := range []deploy.Op{deploy.Rollback, deploy.Swap} {
			_, err := c.change(op, first, false)
			requireProblem(t, err, problem.Conflict, `"cards"`)
		}
		assert.Contains(t, c.warnings(deploy.Swap, first, true), `"cards"`)

		c.warnings(deploy.Swap, next, false)
		c.slots[1].code.Store(new(http.NotFoundHandler()))
		assert.Contains(t, c.warnings(deploy.Rollback, "", false), "cannot tell")

		serveState[withCents](t, c.slots[1], "older", 2)
		c.slots[1].hideChecks()
		c.warnings(deploy.Swap, next, false)
		assert.Contains(t, c.warnings(deploy.Swap, first, false), "too old")
	})
}
