package node

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/entity/builtin"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// Whoever sends a message that is not one of the kind's gets an error, on the entity's node and on another one. The
// entity hears nothing of it.
func TestMessagesOfAnotherKind(t *testing.T) { bubble.Test(t, testMessagesOfAnotherKind) }

func testMessagesOfAnotherKind(t *testing.T) {
	f := newFleet(t)
	ca, cb := f.config("a"), f.config("b")
	hits := config.DefaultType()
	hits.Name, hits.Entity, hits.Strategy, hits.Budget = "hits", builtin.Counter, ca.Types[0].Strategy, time.Minute
	ca.Types = append(ca.Types, hits)
	cb.Roles, cb.Types = nil, nil
	a, b := f.start(ca), f.start(cb)
	f.settled()

	type order struct{ Account, SKU string }
	type none = durable.None
	type state = builtin.CounterState
	type value = builtin.CounterReply
	counter, ledger := durable.Type[state]("hits").Ref("x"), durable.Type[state]("ledger").Ref("x")
	for _, n := range []*Node{a.Node, b.Node} {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		for name, ask := range map[string]func() error{
			"a ref with another type": func() error {
				_, err := sharding.RegionOf[order, receipt](n, "ledger", func(o order) string { return o.Account },
					sharding.Options[order, receipt]{}).Ask(ctx, order{"x", "tea"})
				return err
			},
			"a ref to a durable kind": func() error {
				_, err := sharding.RegionOf[entry, receipt](n, "hits", nil,
					sharding.Options[entry, receipt]{}).Entity("x").Ask(ctx, entry{Account: "x", Amount: 1})
				return err
			},
			"a command to a kind without": func() error {
				_, err := builtin.CounterAdd.Ask(ctx, n, ledger, 1)
				return err
			},
			"a command that the kind has not": func() error {
				_, err := durable.Command[state, int64, value]{Name: "subtract"}.Ask(ctx, n, counter, 1)
				return err
			},
			"a command with another message": func() error {
				_, err := durable.Command[state, string, value]{Name: "add"}.Ask(ctx, n, counter, "one")
				return err
			},
			"a command without its message": func() error {
				_, err := durable.Command[state, none, value]{Name: "add"}.Ask(ctx, n, counter, none{})
				return err
			},
		} {
			require.ErrorIs(t, ask(), sharding.ErrBadMessage, "%s, from %s", name, n.self.Node)
		}
		_, err := sharding.RegionOf[entry, value](n, "ledger", nil,
			sharding.Options[entry, value]{}).Entity("x").Ask(ctx, entry{})
		require.ErrorContains(t, err, "the entity has handled the message, but its reply is no builtin.CounterReply")

		_, before := a.DeadLetters()
		require.NoError(t, sharding.RegionOf[order, receipt](n, "ledger", nil,
			sharding.Options[order, receipt]{}).Entity("x").Tell(order{"x", "tea"}))
		require.Eventually(t, func() bool { _, now := a.DeadLetters(); return now == before+1 }, patience, poll)
	}
	assert.Zero(t, a.add(t, "x", 0).Total)
	got, err := builtin.CounterGet.Ask(t.Context(), b.Node, counter, true)
	require.NoError(t, err)
	assert.Zero(t, got.Value)
}
