package replica

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/sharding"
)

func TestLinger(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		records              int
		latency, since, want time.Duration
	}{
		"a single caller never waits":      {1, 4 * ms, 0, 0},
		"many wait for a share of commits": {50, 4 * ms, 0, 4 * ms / lingerShare},
		"the wait is bounded":              {50, time.Minute, 0, maxLinger},
		"a slow disk has waited already":   {50, 20 * ms, 10 * ms, 0},
	} {
		var l linger
		now := sharding.Instant(time.Hour)
		for range 200 {
			l.committed(c.latency)
			l.records = c.records
			l.flush(now)
		}
		assert.InDelta(t, c.want, l.wait(now.Add(c.since)), float64(time.Microsecond), name)
	}
}
