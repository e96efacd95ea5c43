package entity

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// A state that this program cannot read is refused by its entity alone, which says why. It stays as it is, whatever
// comes for it, until a program comes that can read it.
func TestStateThatCannotBeRead(t *testing.T) {
	older := func(n int) total { return total{n} }
	newer := durable.New("total", durable.Options[total]{Version: 3},
		durable.From[total](1, older), durable.From[total](2, func(s total) total { return s }),
		durable.On(plus, func(s *total, _ *durable.Turn, n int) (int, error) { s.N += n; return s.N, nil }))
	texts := durable.New("total", durable.Options[string]{},
		durable.On(durable.Command[string, string, string]{Name: "plus"},
			func(s *string, _ *durable.Turn, more string) (string, error) { *s += more; return *s, nil }))
	for name, c := range map[string]struct {
		kind    sharding.Kind
		message any
		want    string
	}{
		"newer": {newer, 5, "the state of t/a exists but cannot be read: it has version 3, and this program knows " +
			"versions up to 1: run the newer program"},
		"of another type": {texts, `"five"`, "the state of t/a exists but cannot be read: cbor: cannot unmarshal"},
	} {
		t.Run(name, func(t *testing.T) {
			d := &disk{Memory: journal.NewMemory()}
			s := newShopOf(t, c.kind, d, 1)
			s.want(s.ask("a", "plus", c.message, 0), protocol.StatusOK, "")
			rows := func() []journal.Row {
				rows, err := d.log.Rows(t.Context(), 0, "a", nil, 0)
				require.NoError(t, err)
				return rows
			}
			before := rows()

			old := newShop(t, d)
			old.epoch = 2
			old.begin()
			for key := range uint64(3) {
				old.want(old.ask("a", "plus", 1, key), protocol.StatusFailed, c.want)
			}
			old.want(old.ask("b", "plus", 1, 0), protocol.StatusOK, "1")
			assert.Equal(t, before, rows())

			again := newShopOf(t, c.kind, d, 1)
			again.epoch = 4
			again.begin()
			again.want(again.ask("a", "plus", c.message, 0), protocol.StatusOK, map[string]string{"newer": "10"}[name])
		})
	}
}
