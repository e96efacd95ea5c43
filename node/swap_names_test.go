package node

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// Before the first name, and while all names are paused, only a strategy whose calls fail is refused.
func TestSwapWithoutNames(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleetWithBuiltins(t)
		a := f.start(f.withNamedPoller("a"))
		f.settled()
		f.startPoller("w1", "east")
		f.startPoller("w2", "west")
		a.awaitPollers(t, 0, 0)
		swap := func(name string) error {
			module, err := os.ReadFile(name)
			require.NoError(t, err)
			_, err = a.admin.Swap(t.Context(), httpapi.SwapRequest{Type: "poller", Module: module})
			return err
		}
		edit := func(r spec.EditRequest) {
			r.Type = "poller"
			operate(t, a, spec.EditNames, r)
			bubble.Sleep(20 * time.Second)
		}
		isIdle := func() bool {
			for _, s := range operate(t, a, spec.Strategies, spec.None{}).Strategies {
				if s.Type == "poller" {
					return s.Idle
				}
			}
			return false
		}

		refusal := errorAs[*problem.Error](t, swap(smallModule(t, "unreachable")))
		require.NotEmpty(t, refusal.Findings, refusal.Detail)
		assert.Equal(t, "failed-call", refusal.Findings[0].Rule)
		require.NoError(t, swap("../plugins-examples/c/zone-spread.wasm"))
		assert.True(t, isIdle(), "without names")

		edit(spec.EditRequest{Put: []spec.NamePut{{Name: "far", Require: spec.Some("zone=nowhere")}}})
		assert.True(t, isIdle(), "no worker may have the name")
		edit(spec.EditRequest{Put: []spec.NamePut{{Name: "gate"}}})
		assert.False(t, isIdle())

		edit(spec.EditRequest{Pause: []string{"far", "gate"}})
		assert.True(t, isIdle(), "all names are paused")
		refusal = errorAs[*problem.Error](t, swap(smallModule(t, "unreachable")))
		assert.NotEmpty(t, refusal.Findings, refusal.Detail)
	})
}
