package client_test

import (
	"context"
	"net/http"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/client"
	"github.com/droverhq/drover/sharding"
)

func TestSampledCallsLeaveTheBatch(t *testing.T) {
	const ids = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-"
	type key struct{}
	inject := func(ctx context.Context, headers map[string]string) {
		headers["traceparent"], _ = ctx.Value(key{}).(string)
	}
	inCluster(t, func(c *client.Config) { c.Trace = inject }, func(t *testing.T, c *cluster) {
		c.batching(t, 1<<20, echo)
		handle, seen := c.handle, ""
		c.handle = func(w http.ResponseWriter, r *http.Request, body string) {
			seen = r.URL.Path + " " + r.Header.Get("Traceparent") + " " + r.Header.Get("Tracestate")
			handle(w, r, body)
		}
		for ctx, want := range map[context.Context]string{
			context.WithValue(t.Context(), key{}, ids+"03"):   "/entities/t/a " + ids + "03 ",
			sharding.WithTrace(t.Context(), ids+"01", "a=1"):  "/entities/t/a " + ids + "01 a=1",
			sharding.WithTrace(t.Context(), ids+"01", "a=\n"): "/entities/t/a " + ids + "01 ",
			sharding.WithTrace(t.Context(), ids+"00", ""):     "/entities/t  ",
			sharding.WithTrace(t.Context(), ids+"01\n", ""):   "/entities/t  ",
		} {
			require.NoError(t, c.Call(ctx, "t", "a", 1, nil))
			assert.Equal(t, want, seen)
		}
	})
}
