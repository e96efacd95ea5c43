package httpapi_test

import (
	"context"
	"io"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/sharding"
)

func TestWaitInTheBacklogCountsAgainstTheTimeout(t *testing.T) {
	const wait = 400 * time.Millisecond
	left := make(chan time.Duration, 2)
	s := open(t, &httpapitest.Node{
		Known: []sharding.TypeName{"counter"},
		OnAsk: func(ctx context.Context, _ httpapi.Message) ([]byte, error) {
			deadline, _ := ctx.Deadline()
			left <- time.Until(deadline)
			return []byte("\x011"), nil
		},
	})
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	dial := func(text string) net.Conn {
		c, err := new(net.Dialer).DialContext(t.Context(), "tcp", listener.Addr().String())
		require.NoError(t, err)
		t.Cleanup(func() { c.Close() })
		_, err = io.WriteString(c, text)
		require.NoError(t, err)
		return c
	}
	late, patient, probe := dial(askText("e?timeout=500ms", "1")), dial(askText("e?timeout=1m", "1")), dial(probeText)
	<-time.After(wait)
	go s.Serve(listener)
	defer s.Shutdown(t.Context())

	l := limited{t: t}
	for c, want := range map[net.Conn]int{late: 503, patient: 200, probe: 200} {
		status, body := l.reply(c, time.Minute)
		assert.Equal(t, want, status, body)
	}
	require.Len(t, left, 1)
	assert.Less(t, <-left, time.Minute-wait*3/4)
}
