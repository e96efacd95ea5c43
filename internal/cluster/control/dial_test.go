package control

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/cluster/raftaddr"
)

// A place that swallows what is sent to it, or that somebody claims who cannot prove it, keeps nobody from the next
// one. A connection that comes about too late is closed.
func TestDialFirst(t *testing.T) {
	places := []raftaddr.Place{{Address: "hangs"}, {Address: "refuses"}, {Address: "late"}, {Address: "right"}}
	refused, late := errors.New("refused"), make(chan net.Conn, 1)
	dial := func(ctx context.Context, to raftaddr.Place) (net.Conn, error) {
		ours, theirs := net.Pipe()
		switch to.Address {
		case "hangs":
			<-ctx.Done()
			return nil, ctx.Err()
		case "refuses":
			return nil, refused
		case "late":
			<-ctx.Done()
			late <- theirs
		}
		return ours, nil
	}
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		conn, err := dialFirst(t.Context(), places, dial)
		require.NoError(t, err)
		assert.Equal(t, 2*headStart, time.Since(began), "two were tried alone for a while, "+
			"and a refusal costs no time")
		require.NoError(t, conn.Close())
		_, err = (<-late).Read(make([]byte, 1))
		assert.ErrorIs(t, err, io.EOF, "nobody uses it")

		_, err = dialFirst(t.Context(), places[1:2], dial)
		assert.ErrorIs(t, err, refused)
		_, err = dialFirst(t.Context(), nil, dial)
		assert.ErrorIs(t, err, errNoAddress)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err = dialFirst(ctx, places[:2], dial)
		assert.ErrorIs(t, err, context.DeadlineExceeded)
	})
}
