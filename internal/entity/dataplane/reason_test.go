package dataplane

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/admission"
	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

func TestOnlyRepliesWithoutAReasonAreParsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a", "b")
		a := w.node("a")
		// Until its first lease, v0.9.0 replies under the oldest version, which has no reasons.
		const before, after = protocol.OldestVersion, protocol.Version
		for _, c := range []struct {
			version uint8
			why     error
			want    error
			wait    uint32
		}{
			{before, admission.TypeRefusal(time.Second), sharding.ErrOverloaded, 1000},
			{after, admission.TypeRefusal(time.Second), sharding.ErrOverloaded, 1000},
			{before, errors.New("forsaken"), errStopping, 0},
			{after, reason.New(reason.NoSuccessor, "reworded"), errStopping, 0},
			{after, reason.New(reason.Overloaded, "reworded"), sharding.ErrOverloaded, 0},
			{after, errors.New("mailbox_full"), sharding.ErrUnavailable, 0},
			{after, reason.New(200, "mailbox_full"), sharding.ErrUnavailable, 0},
		} {
			ask, replied := a.asks.Begin()
			sent := refusalReply(ask, protocol.StatusUnavailable, c.why)
			if c.version == before {
				sent.Reason, sent.Wait = 0, 0
			}
			frame, err := protocol.AppendFrame(nil, &sent)
			require.NoError(t, err)
			a.HandleData(w.node("b").self, frame)
			got := <-replied
			_, err = a.outcome("t", 0, got)
			assert.ErrorIs(t, err, c.want, c)
			assert.Equal(t, errors.Is(c.want, sharding.ErrOverloaded), errors.Is(err, sharding.ErrOverloaded), c)
			assert.Equal(t, c.wait, got.Wait, c)
		}
	})
}
