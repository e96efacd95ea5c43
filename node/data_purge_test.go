//go:build unix

package node

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

const secretAddress = "ada@example.org"

func (d *desk) purge(r spec.PurgeAllRequest) map[string]string {
	d.t.Helper()
	r.AcceptDataLoss = true
	v, err := client.Call(d.t.Context(), d.api(), spec.PurgeAll, r)
	require.NoError(d.t, err)
	return outcomesOf(v)
}

// A purge leaves nothing in a new backup, also of an entity that was deleted. A retry is still recognised.
func TestPurge(t *testing.T) {
	onBothEngines(t, func(t *testing.T, d *desk) {
		d.keepHistory(time.Hour, 1).open("a")
		address := `"` + secretAddress + `"`
		keyed := func(key int) error {
			message := []byte(`{"write":` + address + `}`)
			_, err := d.api().Ask(t.Context(), "ticket", "acme/1", message, fmt.Sprint(key), patience)
			return err
		}
		for key := range 20 { // more than one read returns
			require.NoError(t, keyed(key))
		}
		d.run("1", "acme/1", "1", "acme/gone", address, "acme/gone", "", "other", "2")
		d.ask("ticket", "acme/1", "append", address)
		d.ask("ticket", "acme/1", "arm", address)
		acme := spec.PurgeAllRequest{Type: "ticket", Prefix: "acme/", DryRun: true}
		want, copies := map[string]string{"acme/1": "purged", "acme/gone": "purged"}, func() int {
			return strings.Count(string(d.backUp()), secretAddress)
		}
		assert.Equal(t, want, d.purge(acme))
		require.Equal(t, 24, copies())

		acme.DryRun = false
		assert.Equal(t, want, d.purge(acme))
		assert.Zero(t, copies())
		assert.Empty(t, d.purge(acme))
		assert.Empty(t, d.history("ticket", "acme/gone"))
		assert.Equal(t, "purged", errorAs[*client.Error](t, keyed(7)).Code)
		assert.Equal(t, map[string]string{"other": "2"}, d.states("ticket"))

		_, err := client.Call(t.Context(), d.api(), spec.Purge, spec.PurgeRequest{Type: "ticket", ID: "other"})
		requireKind(t, problem.BadRequest, err)
		_, err = client.Call(t.Context(), d.api(), spec.Purge,
			spec.PurgeRequest{Type: "ticket", ID: "never-used", AcceptDataLoss: true})
		require.NoError(t, err)
		assert.NotContains(t, string(d.backUp()), "never-used")
	})
}

// A purge removes the answers that a receiver keeps, and a long log. It refuses open Sends unless it is forced.
func TestPurgeOfSendsAndLogs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		type person struct{ Known string }
		var (
			people = durable.Type[person]("gauge")
			tell   = durable.Command[person, string, string]{Name: "tell"}
			ask    = durable.Command[person, string, bool]{Name: "ask"}
			heard  = durable.Command[person, durable.Result[string], bool]{Name: "heard"}
			fill   = durable.Command[person, int, bool]{Name: "fill"}
		)
		d := newDesk(t)
		d.more = append(d.more, durable.New("person", durable.Options[person]{},
			durable.On(tell, func(_ *person, t *durable.Turn, _ string) (string, error) {
				if t.ID() == "deaf" {
					return "", errors.New("not now")
				}
				return secretAddress, nil
			}),
			durable.On(ask, func(_ *person, t *durable.Turn, to string) (bool, error) {
				tell.Send(t, people.Ref(to), secretAddress, heard)
				return true, nil
			}),
			durable.On(heard, func(p *person, _ *durable.Turn, r durable.Result[string]) (bool, error) {
				p.Known = r.Value
				return true, nil
			}),
			durable.On(fill, func(_ *person, t *durable.Turn, n int) (bool, error) {
				for range n {
					t.Append(secretAddress)
				}
				return true, nil
			})))
		d.configure = func(c *Config) { c.Types = c.Types[:3]; c.Types[2].Entity = "person" }
		d.open("a").ask("gauge", "p/asker", "ask", `"p/teller"`)
		require.Eventually(t, func() bool { return d.inspect("gauge", "p/asker").Exists }, patience, poll)
		d.ask("gauge", "p/waiter", "ask", `"deaf"`)
		for range 5 {
			d.ask("gauge", "p/log", "fill", "1000")
		}
		all := spec.PurgeAllRequest{Type: sharding.TypeName(people), Prefix: "p/"}
		assert.Equal(t, map[string]string{
			"p/asker": "purged", "p/teller": "purged", "p/log": "purged", "p/waiter": "conflict",
		}, d.purge(all))
		assert.Equal(t, 1, strings.Count(string(d.backUp()), secretAddress))
		all.Force = true
		assert.Equal(t, map[string]string{"p/waiter": "purged"}, d.purge(all))
		assert.NotContains(t, string(d.backUp()), secretAddress)
	})
}
