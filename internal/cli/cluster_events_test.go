package cli

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
)

func TestEventsGoOnWhereTheStreamEnded(t *testing.T) {
	api := httpapi.New(config.Default().HTTP, &httpapitest.Node{}, "v1", slog.New(slog.DiscardHandler))
	asked := make(chan string, 2)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if asked <- r.Header.Get(spec.LastEventHeader); len(asked) == 2 {
			http.NotFound(w, r) // this does not pass, so the command ends
			return
		}
		api.ServeHTTP(w, r)
	}))
	defer server.Close()

	var out, remarks strings.Builder
	assert.Equal(t, 1, run([]string{"cluster", "events", "--address", server.URL}, nil, &out, &remarks))
	assert.Regexp(t, `^[^\x1b\n]*Shard 1 of counter is moving from a to b[^\x1b\n]*\(b has room\)\n$`, out.String())
	assert.Contains(t, remarks.String(), "retrying")
	assert.Equal(t, []string{"00000000-0-0", "00000001-9-0"}, []string{<-asked, <-asked})
}
