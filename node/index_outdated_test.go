//go:build unix

package node

import (
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/service"
	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// ticketOf returns a release of the type ticket, whose command stores a state and an entry.
func ticketOf[S any](version int, parts ...durable.Part[S]) sharding.Kind {
	write := func(state *S, t *durable.Turn, s S) (bool, error) {
		*state = s
		durable.Collection[S]{Name: "cards"}.Replace(t, "k", s)
		return true, nil
	}
	parts = append(parts, durable.On(durable.Command[S, S, bool]{Name: "write"}, write))
	return durable.New("ticket", durable.Options[S]{Version: version}, parts...)
}

func needsUpgrade(err error) bool {
	p, is := errors.AsType[*client.Error](err)
	return is && p.Status == http.StatusConflict && strings.Contains(p.Hint(), "drover entity upgrade ticket")
}

// A query fails exactly while the code reads other indexed values than are stored, and an upgrade ends that.
func TestQueryHasAllMatchesOrFails(t *testing.T) {
	type first struct {
		N int `json:"n"`
	}
	type second struct {
		N    int  `json:"n"`
		Done bool `json:"done"`
	}
	completes := durable.From[second](1, func(s second) second { return s })
	changes := durable.From[first](1, func(first) first { return first{7} })
	keeps := durable.From[first](1, func(s first) first { return s })
	for name, c := range map[string]struct {
		next     sharding.Kind
		outdated string // the only index that is
	}{
		"a new default":                    {ticketOf[second](1), "done"},
		"a new default and a new version":  {ticketOf(2, completes), "done"},
		"an upgrade of the indexed field":  {ticketOf(2, changes), "n"},
		"an upgrade that changes no match": {ticketOf(2, keeps), ""},
		"an upgrade of entries": {ticketOf(2, keeps,
			durable.FromEntry[first](durable.Collection[first]{Name: "cards"}, func(s first) (first, bool) {
				return first{7}, s.N != 7
			})), "cards"},
	} {
		for _, how := range []string{"service", "compiled"} {
			bubble.Run(t, name+"/"+how, func(t *testing.T) {
				d := newDesk(t)
				others := d.more
				var code atomic.Value
				server := bubble.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					(*code.Load().(*http.Handler)).ServeHTTP(w, r)
				}))
				t.Cleanup(server.Close)
				deploy := func(kind sharding.Kind, release string) {
					var handler http.Handler
					handler, err := service.NewHandler(kind, service.WithLogger(slog.New(slog.DiscardHandler)),
						service.WithRelease(release))
					require.NoError(t, err)
					code.Store(&handler)
					d.url, d.more = server.URL, append([]sharding.Kind{kind}, others...)
				}
				indexes := map[string]any{
					"n": "n", "done": "done", "cards": map[string]any{"on": "cards", "by": []any{"n"}},
				}
				var config *Config
				d.configure = func(c *Config) {
					config = c
					ty := &c.Types[0]
					ty.Indexes = indexes
					if how == "compiled" {
						ty.Entity, ty.URL, ty.Service = "ticket", "", c.Types[2].Service
					}
				}
				deploy(ticketOf[first](1), "1")
				d.open("a")
				b := &boards{desk: d}
				for _, id := range []string{"a", "b", "c"} {
					_, err := durable.Command[first, first, bool]{Name: "write"}.Ask(t.Context(), d.all()[0].Node,
						durable.Type[first]("ticket").Ref(id), first{1})
					require.NoError(t, err)
				}
				answers := func(index string) (count int) {
					require.EventuallyWithT(t, func(t *assert.CollectT) {
						n, err := b.count(index, "")
						require.NoError(t, err)
						count = n
					}, patience, poll)
					return count
				}
				for index := range indexes {
					answers(index)
				}

				deploy(c.next, "2")
				if how == "compiled" {
					require.NoError(t, d.stop(d.nodes["a"]))
					d.start(config)
				}
				bubble.Sleep(patience) // the node asks for a new description
				for index := range indexes {
					if index != c.outdated {
						answers(index)
						continue
					}
					_, err := b.count(index, "")
					require.True(t, needsUpgrade(err), "%v", err)
					v, err := client.Call(t.Context(), d.api(), spec.Count,
						spec.CountRequest{Type: "ticket", Index: index, Partial: true})
					require.NoError(t, err)
					assert.True(t, v.Outdated)
					assert.NotEmpty(t, v.Skipped)
				}
				_, err := client.Call(t.Context(), d.api(), spec.UpgradeEntities,
					spec.UpgradeEntitiesRequest{Type: "ticket"})
				require.NoError(t, err)
				if c.outdated != "" {
					assert.Equal(t, 3, answers(c.outdated))
				}
			})
		}
	}
}
