//go:build unix

package node

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// reader makes m accept only a token that reads the IDs that begin with "a:", and returns a client with it.
func (m *member) reader(t *testing.T) *client.Client {
	m.http.SetTokens(config.Tokens{
		Client: []config.Secret{"reader"},
		Scopes: map[config.Secret]*config.Scope{"reader": {Prefix: "a:", ReadOnly: true}},
	})
	c, err := client.New(m.addr.HTTP, "reader")
	require.NoError(t, err)
	c.SetTransport(bubble.Client(t).Transport)
	return c
}

func TestScopeHoldsWhenForwarded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := startTallies(t, 1, nil, "a", "b")
		a := f.nodes["a"]
		a.addTo(t, "tally", "a:x", 1)
		a.takes(t, 0)
		c := f.keeping("c") // it hosts neither tally nor ledger
		c.Roles = []string{"compute"}
		f.start(c)
		f.settled()

		for _, name := range []string{"b", "c"} {
			reader := f.nodes[name].reader(t)
			_, err := reader.Ask(t.Context(), "tally", "a:x", []byte(`{"add":1}`), "1", patience)
			requireKind(t, problem.BadMessage, err)
			_, err = reader.Ask(t.Context(), "tally", "b:x", []byte(`{"get":true}`), "", patience)
			requireKind(t, problem.Forbidden, err)
			_, err = reader.Ask(t.Context(), "ledger", "a:x", []byte(`{}`), "", patience)
			requireKind(t, problem.Forbidden, err)
			reply, err := reader.Ask(t.Context(), "tally", "a:x", []byte(`{"get":true}`), "2", patience)
			require.NoError(t, err)
			require.JSONEq(t, "1", string(reply))
		}
		reply, err := a.api(t).Ask(t.Context(), "tally", "a:x", []byte(`{"add":1}`), "2", patience)
		require.NoError(t, err, "the reads have not stored their key")
		require.JSONEq(t, "2", string(reply))
	})
}
