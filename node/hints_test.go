package node

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// What a page or a hint tells a user is so. What a counter takes is said to whoever got it wrong, and to nobody who
// talks to another kind.
func TestHintOfACounterAlone(t *testing.T) { bubble.Test(t, testHintOfACounterAlone) }

func testHintOfACounterAlone(t *testing.T) {
	f := newFleetWithBuiltins(t)
	c := f.config("a")
	count := config.DefaultType()
	count.Name, count.Entity, count.Shards = "visits", "counter", 3
	c.Types = append(c.Types, count)
	a := f.start(c)
	f.settled()
	ask := func(typ sharding.TypeName) error {
		_, err := a.admin.Ask(t.Context(), httpapi.Message{
			Type:    typ,
			Entity:  "x",
			Payload: []byte("\x01" + `{"centz":5}`),
		})
		require.ErrorContains(t, err, "centz")
		return err
	}
	var p *problem.Error
	require.ErrorAs(t, ask("visits"), &p)
	assert.Equal(t, problem.BadMessage, p.Kind)
	assert.Contains(t, p.Hint, `{"add":n}`)
	assert.ErrorIs(t, ask("ledger"), sharding.ErrBadMessage)

	// docs/reference/http.md names each condition of /readyz.
	page, err := os.ReadFile(filepath.Join("..", "docs", "reference", "http.md"))
	require.NoError(t, err)
	for _, condition := range a.admin.Ready().Conditions {
		assert.Contains(t, string(page), "`"+condition.Name+"`")
	}
}
