package membership

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestMissingSeedsAreLoggedOnce(t *testing.T) {
	for _, c := range []struct {
		seeds             []string
		address           string
		members, warnings int
	}{
		{nil, "10.0.0.1:7947", 2, 1},
		{nil, "a.drover:7947", 2, 1},
		{nil, "10.0.0.1:7947", 1, 0},
		{[]string{"10.0.0.2:7946"}, "10.0.0.1:7947", 2, 0},
		{nil, "127.0.0.1:7947", 2, 0},
		{nil, "localhost:7947", 2, 0},
	} {
		var log strings.Builder
		mon := &Monitor{seeds: c.seeds, address: c.address, log: slog.New(slog.NewTextHandler(&log, nil))}
		var logged bool
		mon.logMissingSeeds(c.members, &logged)
		mon.logMissingSeeds(c.members, &logged)
		assert.Equal(t, c.warnings, strings.Count(log.String(), "level=WARN"), c)
	}
}
