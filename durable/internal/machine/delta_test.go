package machine_test

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/internal/machine"
	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

type document struct{ Head, Body string }

func documentKind(version int, parts ...durable.Part[document]) sharding.Kind {
	return durable.New("t", durable.Options[document]{Version: version}, append(parts,
		durable.On(durable.Command[document, string, document]{Name: "head"},
			func(d *document, t *durable.Turn, to string) (document, error) {
				d.Head, d.Body = to, strings.Repeat("body", 4096)
				if to == "" {
					t.Delete()
				}
				return *d, nil
			}),
		durable.Read(durable.Command[document, int, string]{Name: "get"},
			func(d *document, _ *durable.Turn, _ int) (string, error) {
				return d.Head, nil
			}))...)
}

func (r *liveRig) stores(text string) bool {
	return strings.Contains(fmt.Sprintf("%s", r.rowsWith("")), text)
}

func TestSmallChangesStoreLittle(t *testing.T) {
	inBothForms(t, documentKind(1), func(t *testing.T, r *liveRig) {
		r.off = true
		var replies []string
		for r.seq = 1; r.seq <= 200; r.seq++ {
			if r.seq%90 == 0 {
				r.entity = nil
			}
			replies = append(replies, r.ask("head", fmt.Sprint(r.seq)))
			same, err := r.entity.Stored()
			require.NoError(t, err)
			require.True(t, same)
		}
		assert.Less(t, r.written, 200*1024, "the state and the reply have 16 KiB each")
		r.entity, r.written, r.elapsed = nil, 0, 59*time.Minute
		r.settle()
		for r.seq = 1; r.seq <= 200; r.seq++ {
			require.Equal(t, replies[r.seq-1], r.ask("head", fmt.Sprint(r.seq)))
		}
		assert.Zero(t, r.written)
		for range 10 {
			r.elapsed += time.Hour
			for range 10 {
				r.elapsed += time.Second
				r.send(nil)
			}
		}
		assert.Empty(t, r.rowsWith("k"))
	})
}

func TestDeltasAreFolded(t *testing.T) {
	upgraded := documentKind(2, durable.From[document](1, func(d document) document { return d }))
	wait := func(r *liveRig) {
		r.elapsed += machine.FoldAfter
		r.settle()
		assert.Equal(r.t, `"public"`, r.ask("get", 0))
	}
	for name, fold := range map[string]func(*liveRig){
		"in time":       wait,
		"by a deletion": func(r *liveRig) { r.ask("head", "") },
		"by a purge":    (*liveRig).purge,
		"by a put":      func(r *liveRig) { r.operate(keeper.DataRequest{Op: keeper.Put, State: []byte(`{}`)}) },
		"under new code": func(r *liveRig) {
			r.deploy(upgraded)
			wait(r)
		},
	} {
		inBothForms(t, documentKind(1), func(t *testing.T, r *liveRig) {
			r.off = true
			r.ask("head", "secret")
			r.ask("head", "public")
			require.True(t, r.stores("secret"))
			r.entity = nil
			fold(r)
			assert.Empty(t, r.rowsWith("t"), name)
			assert.False(t, r.stores("secret"), name)
		})
	}
}

func TestPurgeRemovesChainedReplies(t *testing.T) {
	inBothForms(t, documentKind(1), func(t *testing.T, r *liveRig) {
		for r.seq = 1; r.seq <= 3; r.seq++ {
			r.ask("head", "secret")
		}
		r.purge()
		assert.False(t, r.stores("secret"))
		first := r.ask("head", "later")
		assert.Equal(t, first, r.ask("head", "later"))
		r.seq = 2
		assert.ErrorContains(t, r.try("head", "secret").Err, "purged")
	})
}

func TestBrokenChainIsNotRead(t *testing.T) {
	inBothForms(t, documentKind(1), func(t *testing.T, r *liveRig) {
		for _, head := range []string{"aa", "ba", "bb"} {
			r.ask("head", head)
		}
		r.Write(rows.Delete(machine.DeltaKey(0)))
		r.entity = nil
		require.ErrorContains(t, r.try("get", 0).Err, "deltas")
		r.operate(keeper.DataRequest{Op: keeper.Put, Version: 1, State: []byte(`{"Head":"new"}`)})
		r.entity = nil
		assert.Equal(t, `"new"`, r.ask("get", 0))
	})
}

// Commit 4072222 wrote these rows: the head "first", which is saved, and then "second" under an idempotency key.
func TestReleasedRowsTakeDeltasAndEntries(t *testing.T) {
	text, err := os.ReadFile("testdata/4072222.json")
	require.NoError(t, err)
	var rows []sharding.Row
	require.NoError(t, json.Unmarshal(text, &rows))
	r := &liveRig{dataRig: dataRig{t: t, seq: 1}}
	for _, row := range rows {
		r.Write(row)
	}
	r.deploy(documentKind(1, durable.On(durable.Command[document, string, int]{Name: "note"},
		func(d *document, t *durable.Turn, word string) (int, error) {
			d.Head += word
			words.Set(t, word, d.Head)
			return words.Count(t), nil
		})))
	assert.Contains(t, r.ask("head", "second"), `"Head":"second"`)
	assert.Zero(t, r.written, "the retry has found its record")

	r.seq = 0
	assert.Equal(t, "1", r.ask("note", "ly"))
	assert.Len(t, r.rowsWith("t"), 1)
	r.entity = nil
	assert.Equal(t, `"secondly"`, r.ask("get", 0))

	r.operate(keeper.DataRequest{Op: keeper.Revert, Number: 1})
	r.entity = nil
	assert.Equal(t, `"first"`, r.ask("get", 0))
	assert.Empty(t, r.words())
}
