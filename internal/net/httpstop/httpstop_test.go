package httpstop

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
)

func TestAcceptedConnectionsAreAnswered(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		network := bubble.Network(t, "a")
		l, err := network.Listen(t.Context(), "127.0.0.1:80")
		require.NoError(t, err)
		s := New(&http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			bubble.Sleep(3 * requestGrace)
			fmt.Fprint(w, "done")
		})})
		served, stopped := make(chan error), make(chan error)
		go func() { served <- s.Serve(l) }()
		var conns [3]net.Conn
		for i := range conns {
			conns[i], err = network.Dial(t.Context(), "127.0.0.1:80")
			require.NoError(t, err)
			defer conns[i].Close()
		}
		late, split, silent := conns[0], conns[1], conns[2]
		fmt.Fprint(split, "GET / HTTP/1.1\r\n")
		bubble.Sleep(time.Minute)

		go func() { stopped <- s.Shutdown(t.Context()) }()
		require.NoError(t, <-served)
		_, err = network.Dial(t.Context(), "127.0.0.1:80")
		require.Error(t, err)
		bubble.Sleep(requestGrace / 2)
		fmt.Fprint(late, "GET / HTTP/1.1\r\n")
		for _, c := range []net.Conn{late, split} {
			fmt.Fprint(c, "Host: a\r\n\r\n")
		}
		for _, c := range []net.Conn{late, split} {
			response, err := http.ReadResponse(bufio.NewReader(c), nil)
			require.NoError(t, err)
			body, _ := io.ReadAll(response.Body)
			assert.Equal(t, "done", string(body))
		}
		require.NoError(t, <-stopped)
		_, err = silent.Read(make([]byte, 1))
		assert.ErrorIs(t, err, io.EOF)
	})
}
