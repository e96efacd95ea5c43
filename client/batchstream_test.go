package client_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// streaming is batching on a node that offers streams. It returns after the client has tried to open one. A proxy that
// drops the body once the response has begun is modelled by deaf. The line of the entity "crash" breaks the stream.
func (c *cluster) streaming(t *testing.T, deaf bool) (streamed *atomic.Int64) {
	streamed = new(atomic.Int64)
	c.stream = func(w http.ResponseWriter, r *http.Request) {
		control := http.NewResponseController(w)
		assert.NoError(t, control.EnableFullDuplex())
		w.Header().Set("Content-Type", "application/x-ndjson")
		control.Flush()
		for index, lines := 0, bufio.NewScanner(r.Body); lines.Scan(); control.Flush() {
			var l line
			switch {
			case deaf:
			case lines.Text() == "":
				io.WriteString(w, "\n")
			case json.Unmarshal(lines.Bytes(), &l) != nil, l.ID == "crash":
				streamed.Add(1)
				panic(http.ErrAbortHandler)
			default:
				streamed.Add(1)
				fmt.Fprintf(w, `{"index":%d,%s}`+"\n", index, echo(r, l))
				index++
			}
		}
	}
	c.batching(t, 1<<20, echo)
	for range 2 { // the first response offers streams, and the second batch opens one
		require.NoError(t, c.Call(t.Context(), "t", "first", 1, nil))
	}
	synctest.Wait()
	return streamed
}

func TestCallsShareAStream(t *testing.T) {
	inCluster(t, nil, func(t *testing.T, c *cluster) {
		streamed := c.streaming(t, false)
		for i := range 100 {
			var reply string
			require.NoError(t, c.Call(t.Context(), "t", fmt.Sprint(i), 1, &reply))
			assert.Equal(t, fmt.Sprint(i), reply)
		}
		assert.EqualValues(t, 100, streamed.Load())

		require.NoError(t, c.Call(t.Context(), "t", "large", strings.Repeat("x", 4000), nil))
		advance(time.Second)
		require.NoError(t, c.Call(t.Context(), "t", "late", 1, nil))
		assert.EqualValues(t, 100, streamed.Load(), "these two go in ordinary batches")
	})
}

func TestNoCallEntersAStreamWithoutAnEcho(t *testing.T) {
	inCluster(t, nil, func(t *testing.T, c *cluster) {
		c.streaming(t, true)
		for range 100 {
			began := time.Now()
			require.NoError(t, c.Call(t.Context(), "t", "e", 1, nil))
			assert.Zero(t, time.Since(began))
			advance(10 * time.Millisecond)
		}
	})
}

func TestBrokenStreamIsNotResent(t *testing.T) {
	inCluster(t, nil, func(t *testing.T, c *cluster) {
		streamed := c.streaming(t, false)
		assert.ErrorContains(t, c.Call(t.Context(), "t", "crash", 1, nil), "the outcome is unknown")
		assert.EqualValues(t, 1, streamed.Load())
	})
}
