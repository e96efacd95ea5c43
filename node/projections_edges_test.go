//go:build unix

package node

import (
	"crypto/rand"
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
)

// PostgreSQL limits the size of a key after compression, so the texts are random.
func TestIndexOfExtremeValues(t *testing.T) {
	random := func(n int) (text string) {
		for len(text) < n {
			text += rand.Text()
		}
		return text[:n]
	}
	onBothEngines(t, func(t *testing.T, d *desk) {
		b := newBoards(d, true, func(*config.Type) {})
		b.open("a")
		b.define()
		b.set("indexes.wide", `{ on = "cards", by = ["a", "-b", "c", "d"] }`)
		b.load(spec.ImportRequest{Type: "ticket"}, fmt.Sprintf(
			`{"id":%q,"version":2,"state":{"n":1,"v":[-0.0,null,2,2.0,"a: 'b\u0000"]}}`+"\n"+
				`{"id":%[1]q,"collection":"cards","key":%q,"value":{"n":1,"a":%q,"b":%q,"c":%q,"d":%q}}`,
			random(1024), random(512), random(900), random(900), random(900), random(900)))
		b.set("indexes.array", `{ by = ["-v"] }`)
		b.check()
		for _, r := range []spec.CountRequest{
			{Index: "wide"},
			{Index: "array", Equal: "[0]"},
			{Index: "array", Equal: "[null]"},
			{Index: "array", From: "1"},
			{Index: "array", Equal: `["a: 'b\u0000"]`},
		} {
			r.Type = "ticket"
			v, err := client.Call(t.Context(), b.api(), spec.Count, r)
			require.NoError(t, err)
			assert.Equal(t, 1, v.Count, "%+v", r)
		}
	})
}

func TestFeedFollowsARecreatedEntity(t *testing.T) {
	onBoards(t, false, func(t *testing.T, b *boards) {
		require.NoError(t, b.write("other", boardWrite{N: 1}))
		for n := 2; n < 5; n++ {
			require.NoError(t, b.write("ada", boardWrite{N: n, Cards: 5 - n}))
			b.check()
			for _, c := range b.present("") {
				if c.ID == "ada" && c.Collection == "" {
					require.Len(t, c.Log, 1)
					assert.EqualValues(t, fmt.Sprint(n), c.Log[0].Value)
				}
			}
			b.purge(spec.PurgeAllRequest{Type: "ticket", Prefix: "ada", AcceptDataLoss: true})
		}
		b.check()
	})
}
