package node

import (
	"bytes"
	"context"
	"os"
	"sync"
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

type subscription struct{ Bills int }

// billing is a payment provider, and a kind whose alarm charges in every way that one work can cause another.
type billing struct {
	mu   sync.Mutex
	keys map[string]string // the reason for each charge, by its key
	runs int
}

func (b *billing) kind() sharding.Kind {
	type command = durable.Command[subscription, string, bool]
	subscribe, touch, bill, invoice := command{Name: "subscribe"}, command{Name: "touch"}, command{Name: "bill"},
		command{Name: "invoice"}
	charge := durable.Effect[string, bool]{Name: "charge"}
	paid := durable.Command[subscription, durable.Result[bool], bool]{Name: "paid"}
	ref := durable.Ref[subscription]{Type: "subscription", ID: "invoices"}
	on := func(c command, do func(*subscription, *durable.Turn)) durable.Part[subscription] {
		return durable.On(c, func(s *subscription, t *durable.Turn, _ string) (bool, error) {
			do(s, t)
			return true, nil
		})
	}
	return durable.New("subscription", durable.Options[subscription]{},
		on(subscribe, func(_ *subscription, t *durable.Turn) { bill.At(t, t.Now().Add(time.Minute), "") }),
		on(touch, func(_ *subscription, t *durable.Turn) { touch.At(t, t.Now().Add(1e6*time.Hour), "") }),
		on(bill, func(s *subscription, t *durable.Turn) {
			s.Bills++
			charge.Start(t, "fee", paid)
			charge.Start(t, "fee", nil)
			invoice.Send(t, ref, "", nil)
			bill.At(t, t.Now().Add(time.Hour), "")
		}),
		on(invoice, func(_ *subscription, t *durable.Turn) { charge.Start(t, "invoice", nil) }),
		durable.On(paid, func(_ *subscription, t *durable.Turn, _ durable.Result[bool]) (bool, error) {
			charge.Start(t, "receipt", nil)
			return true, nil
		}),
		durable.Outside[subscription](charge, func(_ context.Context, key, why string) (bool, error) {
			b.mu.Lock()
			defer b.mu.Unlock()
			b.keys[key] = why
			b.runs++
			return true, nil
		}))
}

func (b *billing) counts() (keys, runs int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.keys), b.runs
}

// newBilling returns a provider, and a function that starts the only node of a new cluster with its kind.
func newBilling(t *testing.T) (*billing, *fleet, func(name string) *member) {
	b, f := &billing{keys: map[string]string{}}, newFleet(t)
	f.more = []sharding.Kind{b.kind()}
	return b, f, func(name string) *member {
		c := f.keeping(name)
		c.Types = c.Types[:1]
		c.Types[0].Name, c.Types[0].Entity = "subscription", "subscription"
		m := f.start(c)
		m.becomesReady(t)
		return m
	}
}

func TestRestoredWorkRepeatsUnderItsFirstKeys(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b, f, start := newBilling(t)
		m := start("old")
		ask := func(message string) {
			_, err := m.api(t).Ask(t.Context(), "subscription", "ada", []byte(message), "", patience)
			require.NoError(t, err)
		}
		ask(`{"subscribe":""}`)
		var file bytes.Buffer
		require.NoError(t, m.backups.Backup(t.Context(), &file, true))
		ask(`{"touch":""}`) // the backup lacks this write, which takes a number
		bubble.Sleep(70 * time.Second)
		keys, _ := b.counts()
		require.Equal(t, 4, keys)
		require.NoError(t, f.stop(m))

		require.NoError(t, start("new").api(t).Restore(t.Context(), &file))
		bubble.Sleep(10 * time.Second)
		keys, runs := b.counts()
		assert.Equal(t, 8, runs)
		assert.Equal(t, 4, keys)
	})
}

// The backups were taken under cluster version 13 in the year 2000, and have one subscription each. Its alarm is bill,
// a minute later, or touch, in the year 2114.
func TestARestoreHoldsWorkWhoseKeysWouldChange(t *testing.T) {
	file, err := os.ReadFile("testdata/overdue-version-13.backup")
	require.NoError(t, err)
	notDue, err := os.ReadFile("testdata/not-due-version-13.backup")
	require.NoError(t, err)
	open := func(t *testing.T) (*billing, *member) {
		b, _, start := newBilling(t)
		return b, start("new")
	}
	bubble.Run(t, "overdue", func(t *testing.T) {
		b, m := open(t)
		require.NoError(t, m.api(t).Restore(t.Context(), bytes.NewReader(file)))
		bubble.Sleep(10 * time.Second)
		_, runs := b.counts()
		require.Zero(t, runs)
		require.NoError(t, client.Do(t.Context(), m.api(t), spec.Release, spec.None{}))
		bubble.Sleep(5 * time.Second)
		_, runs = b.counts()
		assert.Equal(t, 4, runs)
	})
	bubble.Run(t, "only if asked, for some types", func(t *testing.T) {
		b, m := open(t)
		require.Error(t, m.api(t).Restore(t.Context(), bytes.NewReader(file), "subscription"))
		bubble.Sleep(10 * time.Second)
		assert.False(t, m.data.Held())
		require.NoError(t, m.api(t).RestoreHeld(t.Context(), bytes.NewReader(file), "subscription"))
		bubble.Sleep(10 * time.Second)
		assert.True(t, m.data.Held())
		_, runs := b.counts()
		assert.Zero(t, runs)
	})
	bubble.Run(t, "not due yet", func(t *testing.T) {
		_, m := open(t)
		require.NoError(t, m.api(t).Restore(t.Context(), bytes.NewReader(notDue)))
		bubble.Sleep(10 * time.Second)
		assert.False(t, m.data.Held())
	})
}
