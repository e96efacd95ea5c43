package entityadmin

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/sharding"
)

// An older owner refuses a reset with the same error as a kind that is not durable.
func TestResetClockOnAnOlderOwner(t *testing.T) {
	for durable, want := range map[bool]string{true: "upgrade", false: "not durable"} {
		c := cluster{reply: func(_ context.Context, _ Key, r keeper.Request) (keeper.Report, error) {
			if r.Op == keeper.ResetClock || !durable {
				return keeper.Report{}, sharding.ErrBadMessage
			}
			return keeper.Report{Work: []keeper.Work{}}, nil
		}}
		o := operations{admin: Admin{Cluster: c}}
		_, err := o.resetClock(t.Context(), spec.ResetClockRequest{Type: "t", ID: "a", Alarms: "keep"})
		assert.ErrorContains(t, err, want)
	}
}
