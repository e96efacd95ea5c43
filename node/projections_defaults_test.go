//go:build unix

package node

import (
	"log/slog"
	"net/http"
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

var cmdAddCard = durable.Command[int, int, bool]{Name: "add"}

// cardsOf returns a release of version 1 whose entries have the type V. The state is the same in all releases.
func cardsOf[V any](declared bool) sharding.Kind {
	cards := durable.Collection[V]{Name: "cards"}
	parts := []durable.Part[int]{durable.On(cmdAddCard, func(_ *int, t *durable.Turn, _ int) (bool, error) {
		cards.Set(t, "k", *new(V))
		return true, nil
	})}
	if declared {
		parts = append(parts, durable.FromEntry[int, V](cards, nil))
	}
	return durable.New("ticket", durable.Options[int]{}, parts...)
}

// Entries that lack an indexed field fail a query, until the code has said how it reads them and that is stored.
func TestIndexOfEntriesHasAllMatchesOrFails(t *testing.T) {
	type optional struct {
		Done *bool `json:"done,omitempty"`
	}
	type defaulted struct {
		Done bool `json:"done"`
	}
	for _, how := range []string{"service", "compiled"} {
		bubble.Run(t, how, func(t *testing.T) {
			d := newDesk(t)
			b, others := &boards{desk: d}, d.more
			var code atomic.Pointer[http.Handler]
			server := bubble.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				(*code.Load()).ServeHTTP(w, r)
			}))
			t.Cleanup(server.Close)
			var config *Config
			d.configure = func(c *Config) {
				config = c
				ty := &c.Types[0]
				ty.Indexes = map[string]any{"done": map[string]any{"on": "cards", "by": []any{"done"}}}
				if how == "compiled" {
					ty.Entity, ty.URL, ty.Service = "ticket", "", c.Types[2].Service
				}
			}
			deploy := func(kind sharding.Kind, release string) {
				handler, err := service.NewHandler(kind, service.WithLogger(slog.New(slog.DiscardHandler)),
					service.WithRelease(release))
				require.NoError(t, err)
				code.Store(&handler)
				d.url, d.more = server.URL, append([]sharding.Kind{kind}, others...)
				if config == nil {
					d.open("a")
				} else if how == "compiled" {
					require.NoError(t, d.stop(d.nodes["a"]))
					d.start(config)
				}
				bubble.Sleep(patience)
			}
			counts := func(want int) {
				t.Helper()
				n, err := b.count("done", "")
				require.NoError(t, err)
				require.Equal(t, want, n)
			}
			fails := func(why string) {
				t.Helper()
				n, err := b.count("done", "")
				require.True(t, needsUpgrade(err), "%d matches, %v", n, err)
				assert.ErrorContains(t, err, why)
			}

			deploy(cardsOf[optional](false), "1")
			counts(0)
			for _, id := range []string{"a", "b", "c"} {
				_, err := cmdAddCard.Ask(t.Context(), d.all()[0].Node, durable.Type[int]("ticket").Ref(id), 0)
				require.NoError(t, err)
			}
			fails("declare an upgrade function for cards")
			deploy(cardsOf[optional](true), "2")
			counts(0)
			deploy(cardsOf[defaulted](false), "3")
			fails("declare an upgrade function for cards")
			deploy(cardsOf[optional](true), "2")
			counts(0)
			deploy(cardsOf[defaulted](true), "4")
			fails("is stored without the defaults")
			_, err := client.Call(t.Context(), d.api(), spec.UpgradeEntities,
				spec.UpgradeEntitiesRequest{Type: "ticket"})
			require.NoError(t, err)
			counts(3)
		})
	}
}
