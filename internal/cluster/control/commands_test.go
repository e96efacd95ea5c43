package control

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/placement/coordinator"
)

func TestANoteThatCountsAbortedMovesIsLoggedWithoutAShard(t *testing.T) {
	var out strings.Builder
	s := &Server{onNote: func(coordinator.Note) {}, log: slog.New(slog.NewTextHandler(&out, nil))}
	s.note(coordinator.Note{Kind: coordinator.NoteMoveAborted, Level: coordinator.Warn, Type: "cache", Count: 1})
	assert.Contains(t, out.String(), "event=move_aborted type=cache\n")
}
