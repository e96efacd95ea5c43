package admin

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/config"
)

func TestEveryOperationHasAFunction(t *testing.T) {
	backend := &Backend{entityAPI: &entityAPI{}}
	assert.Empty(t, httpapi.New(config.Default().HTTP, backend, "v1", slog.New(slog.DiscardHandler)).Unhandled())
}
