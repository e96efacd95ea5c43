package remote

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
)

// The machine's clock is an hour ahead. The service has the cluster's time, then the machine's, and then neither.
func TestSignatureSuitsEitherClock(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		offsets := make(chan time.Duration, 2) // the service's, for each request that is expected
		server := bubble.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var signed int64
			fmt.Sscanf(r.Header.Get(Header), "t=%d", &signed)
			if time.Until(time.Unix(signed, 0)).Round(time.Minute) != <-offsets {
				w.WriteHeader(http.StatusUnauthorized)
			}
		}))
		c, err := New(Config{
			URL: server.URL, Network: bubble.Network(t, "node"), Secrets: func() [][]byte { return [][]byte{{1}} },
			Now: func() time.Time { return time.Now().Add(-time.Hour) },
		})
		require.NoError(t, err)
		defer c.Close()
		for i, step := range []struct {
			offset   time.Duration
			requests int
		}{{-time.Hour, 1}, {0, 2}, {0, 1}, {-time.Hour, 2}, {time.Hour, 2}, {-time.Hour, 1}} {
			for range step.requests {
				offsets <- step.offset
			}
			_, err := c.Call(t.Context(), []byte("{}"))
			require.Equal(t, step.offset > 0, err != nil, "step %d: %v", i, err)
			require.Empty(t, offsets, "step %d", i)
		}
	})
}
