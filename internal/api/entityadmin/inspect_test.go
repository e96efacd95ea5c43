package entityadmin

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// describing is a cluster whose owners describe a mailbox.
type describing struct {
	cluster
	mailbox Mailbox
}

func (d describing) Mailbox(context.Context, Key) (Mailbox, error) { return overWire(d.mailbox), nil }

func TestInspectReportsWhatHoldsItUp(t *testing.T) {
	hangs := cluster{reply: func(ctx context.Context, _ Key, _ keeper.Request) (keeper.Report, error) {
		<-ctx.Done()
		return keeper.Report{}, ctx.Err()
	}}
	refuses := cluster{reply: func(context.Context, Key, keeper.Request) (keeper.Report, error) {
		return keeper.Report{}, sharding.ErrOverloaded
	}}
	for name, tc := range map[string]struct {
		cluster Cluster
		after   time.Duration
		want    *problem.Mailbox // nil: it times out
	}{
		"hung turn":    {describing{hangs, Mailbox{Turn: time.Minute}}, 0, &problem.Mailbox{TurnSeconds: 60}},
		"slow turn":    {describing{hangs, Mailbox{1, 1e9, false}}, busyAfter, &problem.Mailbox{TurnSeconds: 1}},
		"backlog":      {describing{hangs, Mailbox{Backlog: 834}}, busyAfter, &problem.Mailbox{Backlog: 833}},
		"refused":      {describing{refuses, Mailbox{Backlog: 833}}, 0, &problem.Mailbox{Backlog: 833}},
		"its own turn": {describing{hangs, Mailbox{Turn: time.Second}}, requestTimeout, nil},
		"no lease":     {describing{hangs, Mailbox{Backlog: 5, Paused: true}}, requestTimeout, nil},
		"no mailbox":   {hangs, requestTimeout, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				_, err := Admin{Cluster: tc.cluster}.Inspect(t.Context(), Key{"t", "e"})
				p, ok := errors.AsType[*problem.Error](err)
				require.True(t, ok, err)
				assert.Equal(t, tc.want, p.Mailbox)
				assert.Equal(t, tc.want == nil, p.Kind == problem.UnknownOutcome)
				assert.Equal(t, tc.after, time.Since(began))
			})
		})
	}
}
