package node

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

type diary struct{ Lines int }

// The events of an entity can be read through a node, in Go and over HTTP, also after it has started again.
func TestHistory(t *testing.T) { bubble.Test(t, testHistory) }

func testHistory(t *testing.T) {
	f := newFleet(t)
	wrote := durable.Event[diary, string]{Name: "wrote"}
	write := durable.Command[diary, string, int]{Name: "write"}
	kind := durable.New("diary", durable.Options[diary]{History: 10},
		durable.Apply(wrote, func(d *diary, _ string) { d.Lines++ }),
		durable.On(write, func(d *diary, t *durable.Turn, line string) (int, error) {
			wrote.Emit(t, line)
			return d.Lines, nil
		}))
	ada := durable.Type[diary]("diary").Ref("ada")
	c := f.config("a")
	c.Types[0].Name, c.Types[0].Entity, c.Types[0].Persistence = "diary", "diary", "embedded"
	for i, line := range []string{"tea", "milk"} {
		started := make(chan Addresses, 1)
		n, err := New(c, Options{
			FastGossip: true, platform: f.platform("a"), Started: func(a Addresses) { started <- a },
		}, kind)
		require.NoError(t, err)
		ctx, end := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- n.Run(ctx) }()
		address := <-started
		require.NoError(t, n.WaitReady(t.Context()))

		lines, err := write.Ask(t.Context(), n, ada, line)
		require.NoError(t, err)
		assert.Equal(t, i+1, lines)
		var got []string
		for p, err := range durable.History(t.Context(), n, ada, 0) {
			require.NoError(t, err)
			line, err := wrote.Decode(p)
			require.NoError(t, err)
			got = append(got, line)
		}
		assert.Equal(t, []string{"tea", "milk"}[:i+1], got)

		r, err := bubble.Client(t).Post("http://"+address.HTTP+"/entities/diary/ada", "application/json",
			strings.NewReader(`{"history":{"after":`+[]string{"0", "1"}[i]+`}}`))
		require.NoError(t, err)
		body, err := io.ReadAll(r.Body)
		require.NoError(t, err)
		require.NoError(t, r.Body.Close())
		assert.Contains(t, string(body), `"event":"`+line+`"`)
		end()
		require.NoError(t, <-ended)
	}
}
