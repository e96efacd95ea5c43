package delta

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestChainsRestoreTheLastString(t *testing.T) {
	r := rand.New(rand.NewPCG(7, 3))
	for round := range 600 {
		random := func(size int) (b []byte) {
			for range size {
				b = append(b, byte(r.IntN(1<<(round%9))))
			}
			return b
		}
		base := random(r.IntN(5000))
		last, chain := base, make([][]byte, 1+r.IntN(20))
		for i := range chain {
			next := last
			for range r.IntN(4) {
				at := r.IntN(len(next) + 1)
				next = slices.Concat(next[:at], random(r.IntN(600)>>r.IntN(8)), next[min(at+r.IntN(200), len(next)):])
			}
			chain[i], last = Diff(last, next, 1<<20), next
		}
		got, err := Apply([]byte("v"), base, chain)
		require.NoError(t, err)
		require.Equal(t, "v"+string(last), string(got))
		_, err = Apply(nil, append(base, 0), chain)
		require.Error(t, err)
	}
}

func TestEditsAmongSimilarRecordsAreSmall(t *testing.T) {
	var cards []string
	for i := range 3000 {
		cards = append(cards, fmt.Sprintf(`{"id":%d,"title":"the same long title in each card","column":"todo"}`, i))
	}
	text := func(version int, cards []string) []byte {
		return fmt.Appendf(nil, "%d[%s]%[1]d", version, strings.Join(cards, ","))
	}
	for name, changed := range map[string][]string{
		"moved":        slices.Concat(cards[:10], cards[11:2000], cards[10:11], cards[2000:]),
		"first taken":  slices.Concat(cards[1:], cards[:1]),
		"many removed": slices.Concat(cards[:100], cards[300:]),
	} {
		delta := Diff(text(1, cards), text(2, changed), 50_000)
		assert.NotNil(t, delta, name)
		assert.Less(t, len(delta), 200, name)
	}
	assert.Nil(t, Diff(text(1, cards), bytes.ToUpper(text(1, cards)), 50_000))
}

func FuzzDelta(f *testing.F) {
	f.Add([]byte("abcdef"), Diff([]byte("abcdef"), []byte("abxdef"), 100))
	f.Fuzz(func(t *testing.T, a, b []byte) {
		_, _ = Apply(nil, a, [][]byte{b})
		_, _ = Apply(nil, a, [][]byte{b, b, b})
		got, err := Apply(nil, a, [][]byte{Diff(a, b, 100+4*len(b))})
		require.NoError(t, err)
		require.Equal(t, string(b), string(got))
	})
}
