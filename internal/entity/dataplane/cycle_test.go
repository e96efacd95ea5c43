package dataplane

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// walker asks others, one after the other, and they ask others.
type walker struct{}

// walk is an entity that is to be asked, and whom it asks in its turn.
type walk struct {
	To    string        `json:"to,omitempty"`
	For   time.Duration `json:"for,omitempty"` // 0: as long as asks may take
	Start bool          `json:"start,omitempty"`
	Then  []walk        `json:"then,omitempty"`
}

var (
	walkers = durable.Type[walker]("walker")
	visit   = durable.Command[walker, []walk, string]{Name: "visit"}
)

var walkerKind = durable.New("walker", durable.Options[walker]{},
	durable.On(visit, func(_ *walker, t *durable.Turn, all []walk) (string, error) {
		seen := t.ID()
		for _, w := range all {
			if w.Start {
				if err := t.StartEntity(t, "walker", w.To); err != nil {
					return "", err
				}
				continue
			}
			ctx := context.Context(t)
			if w.For > 0 {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(t, w.For)
				defer cancel()
			}
			there, err := visit.Ask(ctx, t, walkers.Ref(w.To), w.Then)
			if err != nil {
				return "", err
			}
			seen += "(" + there + ")"
		}
		return seen, nil
	}),
)

// newWalkers returns nodes that host walkers, and ids of walkers, the first on the first node, the next on the next
// one.
func newWalkers(t *testing.T, nodes int) (w *world, ids []string) {
	w = newWorld(t, "coord*")
	for i := range nodes {
		self := sharding.Member{Node: sharding.NodeID(fmt.Sprint("n", i)), Incarnation: sharding.NewIncarnation()}
		w.start(self, false, func(cfg *Config) {
			cfg.Types = []Type{{
				Kind: walkerKind,
				Info: protocol.RegionInfo{Type: "walker", NumShards: shards, Hosts: true},
			}}
		})
	}
	// A node that registers after the shards have been allocated gets none.
	require.Eventually(t, func() bool { return len(w.node("n0").Members()) == nodes+1 }, patience, poll)
	owners := map[string]bool{}
	for i := 0; len(ids) < nodes; i++ {
		id := fmt.Sprint("w", i)
		var record protocol.ShardRecord
		require.Eventually(t, func() bool {
			_, err := visit.Ask(t.Context(), system{w.node("n0").Plane, &sentCounts{}}, walkers.Ref(id), nil)
			record = w.node("n0").Record("walker", sharding.ShardOf(id, shards))
			return err == nil
		}, patience, poll)
		if node := string(record.Owner.Node); !owners[node] {
			owners[node] = true
			ids = append(ids, id)
		}
	}
	return w, ids
}

// An entity that asks one which waits for it hears so at once, and the error names all of the cycle.
func TestCyclesOfAsks(t *testing.T) {
	for nodes := 1; nodes <= 3; nodes++ {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			w, on := newWalkers(t, nodes)
			a, b, c := on[0], on[1%nodes], on[2%nodes]
			if nodes < 3 {
				c = "c"
			}
			if nodes < 2 {
				b = "b"
			}
			ask := func(id string, all ...walk) (string, error) {
				return visit.Ask(t.Context(), system{w.node("n0").Plane, &sentCounts{}}, walkers.Ref(id), all)
			}
			cycle := func(err error, ids ...string) {
				t.Helper()
				require.ErrorContains(t, err, "walker/"+strings.Join(ids, " → walker/")+" is a cycle of asks")
				refused, ok := errors.AsType[*sharding.EntityError](err)
				require.True(t, ok, "the first entity has answered: it is not for its asker to try again")
				assert.Empty(t, refused.Code, "an answer that is kept for retries has one")
			}
			_, err := ask(a, walk{To: b, Then: []walk{{To: a}}})
			cycle(err, a, b, a)
			_, err = ask(a, walk{To: b, Then: []walk{{To: c, Then: []walk{{To: a}}}}})
			cycle(err, a, b, c, a)
			_, err = ask(a, walk{To: b, Then: []walk{{To: c, Then: []walk{{To: b}}}}})
			cycle(err, b, c, b)
			_, err = ask(a, walk{To: b, Then: []walk{{To: a, Start: true}}})
			cycle(err, a, b, a)

			seen, err := ask(a, walk{To: b, Then: []walk{{To: c}}}, walk{To: c, Then: []walk{{To: b}}}, walk{To: b})
			require.NoError(t, err, "who has answered waits no more")
			assert.Equal(t, fmt.Sprintf("%s(%s(%s))(%s(%s))(%s)", a, b, c, c, b, b), seen)
		})
	}
}
