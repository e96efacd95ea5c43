//go:build unix

package node

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// A restore makes an entity's numbers repeat, and two restores of one backup repeat its epochs too.
func TestEffectKeysDifferAfterEachRestore(t *testing.T) {
	var keys chan string
	payOut := durable.Effect[int, durable.None]{Name: "pay-out"}
	kind := durable.New("jar", durable.Options[jar]{},
		durable.Outside[jar](payOut, func(_ context.Context, key string, _ int) (durable.None, error) {
			keys <- key
			return durable.None{}, nil
		}),
		durable.On(jarFill, func(j *jar, t *durable.Turn, cents int) (jarView, error) {
			if j.Beans = append(j.Beans, 1); cents > 0 {
				payOut.Start(t, cents, nil)
			}
			return jarView{}, nil
		}))
	var file []byte
	var seen []string
	for _, name := range []string{"original", "restored", "restored again"} {
		require.True(t, bubble.Run(t, name, func(t *testing.T) {
			keys = make(chan string, 1)
			p := newPantry(t, "")
			p.more = []sharding.Kind{kind}
			p.start(p.single("jar", 1))
			p.settled()
			var err error
			if file == nil {
				p.ask(jarFill, 0, 0)
				file, err = p.backUp()
			} else {
				err = p.restore(file)
			}
			require.NoError(t, err)
			p.ask(jarFill, 0, 20)
			key := <-keys
			assert.NotContains(t, seen, key)
			seen = append(seen, key)
		}))
	}
}
