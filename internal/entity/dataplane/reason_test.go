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

func TestTheReasonOfAReplyCountsAndNotItsText(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a", "b")
		a := w.node("a")
		for _, c := range []struct {
			why  error
			want error
			wait uint32
		}{
			{admission.TypeRefusal(time.Second), sharding.ErrOverloaded, 1000},
			{errors.New("forsaken"), sharding.ErrUnavailable, 0},
			{reason.New(reason.NoSuccessor, "reworded"), errStopping, 0},
			{reason.New(reason.Overloaded, "reworded"), sharding.ErrOverloaded, 0},
			{errors.New("mailbox_full"), sharding.ErrUnavailable, 0},
			{reason.New(200, "mailbox_full"), sharding.ErrUnavailable, 0},
		} {
			ask, replied := a.asks.Begin()
			sent := refusalReply(ask, protocol.StatusUnavailable, c.why)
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
