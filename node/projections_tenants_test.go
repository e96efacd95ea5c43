//go:build unix

package node

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// failures returns the ID and key of each change that is set aside, or nil while a shard is unavailable.
func (b *boards) failures(prefix string) (names []string) {
	r := spec.FeedFailuresRequest{Type: "ticket", Feed: "copy", Prefix: prefix, Limit: 7}
	for more := true; more; more = r.After != "" {
		page, err := client.Call(b.t.Context(), b.api(), spec.FeedFailures, r)
		if err != nil {
			return nil
		}
		for _, c := range page.Changes {
			names = append(names, c.ID+"/"+c.Key)
			assert.NotEmpty(b.t, c.Error)
		}
		r.After = page.Next
	}
	return names
}

func (b *boards) awaitFailures(n int) {
	b.t.Helper()
	require.EventuallyWithT(b.t, func(t *assert.CollectT) {
		v := b.feed()
		require.Equal(t, []int{n, n, n}, []int{v.Pending, v.Failing, len(b.failures(""))})
	}, 2*patience, 100*time.Millisecond)
}

func (b *boards) skip(id string) int {
	v, err := client.Call(b.t.Context(), b.api(), spec.SkipFeed,
		spec.SkipFeedRequest{Type: "ticket", Feed: "copy", Entity: id, AcceptDataLoss: true})
	require.NoError(b.t, err)
	return v.Count
}

// TestProjectionsEqualTheExport does the same in PostgreSQL.
func TestFailedChangesFollowTheirEntities(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newBoards(newDesk(t), true, func(*config.Type) {})
		configure := b.configure
		b.configure = func(c *Config) {
			configure(c)
			c.Types = c.Types[:1]
		}
		b.open("a", "b")
		b.define()
		b.refuses.Store(new("bad"))
		for i := range 12 {
			require.NoError(t, b.write(fmt.Sprint("bad", i), boardWrite{N: 1, Cards: 1}))
		}
		b.awaitFailures(24)
		_, err := client.Call(t.Context(), b.api(), spec.Reshard,
			spec.ReshardRequest{Type: "ticket", Shards: 8, Confirm: true})
		require.NoError(t, err)
		require.Eventually(t, func() bool {
			v, err := client.Call(t.Context(), b.api(), spec.ReshardStatus, spec.ReshardTarget{Type: "ticket"})
			return err == nil && v.State == spec.ReshardIdle
		}, 2*patience, 100*time.Millisecond)
		shard, _ := b.all()[0].data.ShardOf("ticket", "bad0")
		for _, to := range []sharding.NodeID{"a", "b"} {
			require.NoError(t, b.all()[0].admin.MoveShard(t.Context(), "ticket", shard, to))
			b.awaitFailures(24)
		}
		b.refuses.Store(nil)
		require.Eventually(t, func() bool {
			_, err := client.Call(t.Context(), b.api(), spec.RetryFeed,
				spec.RetryFeedRequest{Type: "ticket", Feed: "copy"})
			return err == nil
		}, patience, poll)
		b.check()
		b.awaitFailures(0)
	})
}

func TestOperatorRetriesAndSkipsChanges(t *testing.T) {
	onBoards(t, true, func(t *testing.T, b *boards) {
		b.refuses.Store(new("bad"))
		for i := range 12 {
			require.NoError(t, b.write(fmt.Sprint("bad", i), boardWrite{N: 1, Cards: 1}))
		}
		b.awaitFailures(24)
		assert.True(t, slices.IsSorted(b.failures("")))
		assert.Equal(t, 2, b.skip("bad1"))
		assert.Equal(t, []string{"bad10/", "bad10/0", "bad11/", "bad11/0"}, b.failures("bad1"))
		bubble.Sleep(8 * time.Second) // between two rounds of retries

		b.refuses.Store(nil)
		v, err := client.Call(t.Context(), b.api(), spec.RetryFeed,
			spec.RetryFeedRequest{Type: "ticket", Feed: "copy", Prefix: "bad1"})
		require.NoError(t, err)
		assert.Equal(t, 4, v.Count)
		bubble.Sleep(time.Second)
		assert.Len(t, b.present(""), 4)
		b.awaitFailures(0)
		assert.Len(t, b.present(""), 22, "the others are retried without an operator")

		require.NoError(t, b.write("bad1", boardWrite{N: 2, Cards: 1}))
		b.check()
		assert.Len(t, b.present("")[2].Log, 1, "the skipped log entry is not sent again")
		assert.EqualValues(t, 1, b.present("")[2].Gap, "the receiver learns of it")

		require.NoError(t, b.write("bad1", boardWrite{N: 3, Cards: 1}))
		b.check()
		assert.Zero(t, b.present("")[2].Gap, "only once")
	})
}

func TestErasureWaitsOnlyForItsOwnFailures(t *testing.T) {
	onBoards(t, false, func(t *testing.T, b *boards) {
		b.refuses.Store(new("bad"))
		require.NoError(t, b.write("bad1", boardWrite{N: 1}))
		require.NoError(t, b.write("bad2", boardWrite{N: 1}))
		b.awaitFailures(2)
		b.purge(spec.PurgeAllRequest{Type: "ticket", Prefix: "bad1", AcceptDataLoss: true})
		done := func() bool {
			v, err := client.Get(t.Context(), b.api(), spec.Erasure)
			return err == nil && v.Done
		}
		pending := func() (seconds float64) {
			for _, m := range b.all() {
				seconds = max(seconds, m.gaugeSum(t, "drover_erasure_pending_seconds"))
			}
			return seconds
		}
		pending() // the age counts from the first scrape that sees the obstacle
		require.Never(t, done, 2*time.Minute, 10*time.Second)
		assert.GreaterOrEqual(t, pending(), 120.0, "the metric agrees with the command")
		require.Equal(t, 1, b.skip("bad1"))
		require.Eventually(t, done, 5*time.Minute, time.Second)
		assert.Zero(t, pending())
	})
}

// Failing changes are set aside, and long values get index rows without their shown fields.
func TestLongValuesAndFailingChangesBlockNoTenant(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newBoards(newDesk(t), false, func(ty *config.Type) { ty.Shards = 1 })
		b.open("a")
		long := boardWrite{N: 1, Cards: 1100, Labels: 20, Key: strings.Repeat("x", 60)}
		require.NoError(t, b.write("wordy", long))
		require.NoError(t, b.write("terse", boardWrite{N: 1, Cards: 1}))
		b.refuses.Store(new("terse"))
		b.set("feeds.copy", "receive")
		b.set("indexes.states", `{ by = ["-n"], show = ["labels", "n"] }`)
		b.set("indexes.cards", `{ on = "cards", by = ["-n"], show = ["labels", "n"] }`)
		bubble.Sleep(5 * time.Second)
		n, err := b.count("cards", "terse")
		require.NoError(t, err, "however many values of another tenant exceed a limit")
		assert.Equal(t, 1, n)
		long.Cards = 2
		b.awaitFailures(2)
		b.refuses.Store(nil)
		require.NoError(t, b.write("new", long))
		b.check()
		v, err := client.Call(t.Context(), b.api(), spec.Find, spec.FindRequest{Type: "ticket", Index: "states"})
		require.NoError(t, err)
		assert.JSONEq(t, `{"n":1,"*truncated":true}`, string(v.Results[0].Fields))
		long.N = 2
		require.NoError(t, b.write("wordy", long))
		b.purge(spec.PurgeAllRequest{Type: "ticket", Prefix: "new", AcceptDataLoss: true})
		b.check()
	})
}

// A round of retries of the bad changes takes minutes.
func TestBriefRefusalDoesNotWaitForOtherTenants(t *testing.T) {
	onBoards(t, false, func(t *testing.T, b *boards) {
		b.refuses.Store(new("bad"))
		require.NoError(t, b.write("bad", boardWrite{N: 1, Cards: 299}))
		bubble.Sleep(25 * time.Second)
		b.refuses.Store(new("")) // its database restarts
		require.NoError(t, b.write("good", boardWrite{N: 1}))
		require.Eventually(t, func() bool { return len(b.failures("good")) == 1 }, patience, time.Second)
		b.refuses.Store(new("bad"))
		require.Eventually(t, func() bool { return len(b.present("")) == 1 }, 12*time.Second, time.Second)
	})
}

func TestFeedStatusDoesNotQuoteAPurgedEntity(t *testing.T) {
	onBoards(t, false, func(t *testing.T, b *boards) {
		b.refuses.Store(new("bad"))
		require.NoError(t, b.write("bad-ada", boardWrite{N: 1}))
		b.awaitFailures(1)
		other := "bad0"
		for sharding.ShardOf(other, 4) != sharding.ShardOf("bad-ada", 4) {
			other += fmt.Sprint(len(other))
		}
		require.NoError(t, b.write(other, boardWrite{N: 1}))
		b.awaitFailures(2)
		require.Contains(t, b.feed().Error, "ada")
		b.refuses.Store(&other)
		b.purge(spec.PurgeAllRequest{Type: "ticket", Prefix: "bad-ada", AcceptDataLoss: true})
		b.awaitFailures(1)
		assert.NotContains(t, b.feed().Error, "ada")
	})
}
