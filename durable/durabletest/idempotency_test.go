package durabletest_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/durabletest"
	"github.com/droverhq/drover/sharding"
)

type hits struct{ N int }

var (
	hit      = durable.Command[hits, map[string]int, int]{Name: "hit"}
	hitsKind = durable.New("hits", durable.Options[hits]{},
		durable.On(hit, func(h *hits, _ *durable.Turn, _ map[string]int) (int, error) { h.N++; return h.N, nil }))
)

func hitWith(t *testing.T, s *durabletest.System, key any) int {
	t.Helper()
	n, err := hit.Ask(durable.WithKey(t.Context(), fmt.Sprint(key)), s, durable.Type[hits]("hits").Ref("a"), nil)
	require.NoError(t, err)
	return n
}

// There is no limit on keys. Each is known for RetryFor, and its record goes away without a further command.
func TestManyKeys(t *testing.T) {
	const n = 12_000
	s := durabletest.New(t, hitsKind)
	for i := range n {
		require.Equal(t, i+1, hitWith(t, s, i))
	}
	s.Advance(59 * time.Minute)
	assert.Equal(t, n+1, hitWith(t, s, "late"))
	for range 2 {
		for i := 0; i < n; i += 7 {
			require.Equal(t, i+1, hitWith(t, s, i))
		}
		s.Restart()
	}
	s.Advance(2 * time.Minute)
	assert.Equal(t, 3, s.Rows("hits", "a"), "meta, state and the late key")
	assert.Equal(t, n+1, hitWith(t, s, "late"))
	assert.Equal(t, n+2, hitWith(t, s, 0), "it has expired")
	s.Advance(2 * time.Hour)
	assert.Equal(t, 2, s.Rows("hits", "a"))
}

func TestRetryMayReorderItsJSON(t *testing.T) {
	s := durabletest.New(t, hitsKind)
	ask := func(text string) (string, error) {
		payload := append([]byte{byte(sharding.FormatJSON)}, text...)
		reply, err := s.AskEntity(durable.WithKey(t.Context(), "k"), "hits", "a", payload)
		return string(reply), err
	}
	for _, text := range []string{`{"hit":{"b":2,"a":1}}`, `{"hit":{"a":1,"b":2}}`, `{ "hit": {"b":2, "a":1} }`} {
		reply, err := ask(text)
		require.NoError(t, err)
		assert.Equal(t, "\x011", reply)
	}
	_, err := ask(`{"hit":{"a":2,"b":1}}`)
	assert.ErrorIs(t, err, sharding.ErrBadMessage)
}
