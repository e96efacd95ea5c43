package cli

import (
	"bytes"
	"context"
	"log/slog"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
)

func TestReleaseNamesBackupLocations(t *testing.T) {
	s := httpapi.New(config.Default().HTTP, &httpapitest.Node{}, "v1", slog.New(slog.DiscardHandler))
	httpapi.Handle(s, spec.Release, httpapi.NoReply(func(context.Context, spec.None) error { return nil }))
	httpapi.Handle(s, spec.Backups, func(context.Context, spec.BackupsRequest) (spec.BackupsView, error) {
		own := []spec.TypeScheduleView{{Types: []string{"cart"}, To: "/carts"}}
		return spec.BackupsView{To: "/all", TypeSchedules: own}, nil
	})
	server := httptest.NewServer(s)
	defer server.Close()
	var out bytes.Buffer
	assert.Zero(t, run([]string{"cluster", "release", "--address", server.URL}, &bytes.Buffer{}, &out, &out))
	assert.Contains(t, out.String(), "backups go to /all\nbackups of cart go to /carts\n")
}
