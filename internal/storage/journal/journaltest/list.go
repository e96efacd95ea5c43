package journaltest

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// List is compared with a filter over the sorted ids, for each combination of prefix, start and limit.
func list(t *testing.T, s journal.Store) {
	long := strings.Repeat("a", 255)
	ids := []string{
		"\x00", "a", "a\x00", "aa", "ab", "abc", "a\xff", "b", "ba", "größe", "\xff", "\xff\xff",
		long[:127], long[:128], long, long + "a", long + long,
	}
	slices.Sort(ids)
	var all []journal.Listed
	filled := map[sharding.ShardID][]string{0: ids[:2], 1: ids, 2: nil, 4: ids[10:], 5: ids[:1], 6: ids[:2]}
	for _, shard := range slices.Sorted(maps.Keys(filled)) {
		rows := []journal.Row{row("", "s", "the shard's own")}
		for i, id := range filled[shard] {
			e := journal.Listed{Shard: shard, ID: id, Probed: i%2 == 0}
			rows = append(rows, row(id, "\xff1", "aside"), row(id, "ma", "-"), row(id, "sa", "-"))
			if e.Probed {
				rows = append(rows, row(id, "s", "state"))
			}
			if i%3 == 0 {
				e.Fetched, rows = []byte(id), append(rows, row(id, "m", id))
			}
			all = append(all, e)
		}
		l := Own(t, s, journal.Place{Type: "cart", Shard: shard}, 1)
		at, err := l.Append(rows)
		require.NoError(t, err)
		read(t, l, at, "", "", 1) // see journal.Applying
		l.Close()
	}

	q := journal.Listing{Type: "cart", First: 1, Last: 5, Probe: []byte("s"), Fetch: []byte("m")}
	for _, q.Prefix = range []string{"", "a", "ab", long, "\xff", "c"} {
		for _, q.After = range append([]string{"", "aaab", "\xff\xff\xff"}, ids...) {
			for _, q.Limit = range []int{2, 100} {
				want := slices.DeleteFunc(slices.Clone(all), func(e journal.Listed) bool {
					return e.Shard < q.First || e.Shard > q.Last || e.Shard == q.First && e.ID <= q.After ||
						!strings.HasPrefix(e.ID, q.Prefix)
				})
				got, err := s.List(t.Context(), q)
				require.NoError(t, err)
				require.Equal(t, want[:min(len(want), q.Limit)], append([]journal.Listed{}, got...), "%+v", q)
				checkOmitting(t, s, q, want)
			}
		}
	}
	q.Type, q.Prefix, q.After = "car", "", ""
	got, err := s.List(t.Context(), q)
	require.NoError(t, err)
	require.Empty(t, got)
}

// checkOmitting checks that with Omit, a store leaves out no other entity, and that a short result is the last.
func checkOmitting(t *testing.T, s journal.Store, q journal.Listing, want []journal.Listed) {
	q.Omit = func(fetched []byte) bool { return len(fetched) < 2 }
	got, err := s.List(t.Context(), q)
	require.NoError(t, err)
	require.LessOrEqual(t, len(got), q.Limit)
	for _, e := range want {
		switch {
		case len(got) > 0 && got[0].Shard == e.Shard && got[0].ID == e.ID:
			require.Equal(t, e, got[0])
			got, q.Limit = got[1:], q.Limit-1
		case q.Limit > 0:
			require.True(t, !e.Probed && q.Omit(e.Fetched), "%+v is missing", e)
		}
	}
	require.Empty(t, got)
}
