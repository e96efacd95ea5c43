package cli

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

// systemd hears once that the node is ready, each change of what it waits for, and that it ends.
func TestProgressIsToldOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var missing atomic.Value
		missing.Store("2 of 3 are here")
		var told []string
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			tellProgress(ctx, false, 5*time.Minute, func() string { return missing.Load().(string) },
				func(s string) { told = append(told, s) })
		}()
		for _, next := range []string{"", "no leader", ""} {
			time.Sleep(time.Minute)
			missing.Store(next)
		}
		time.Sleep(time.Minute)
		cancel()
		<-done
		assert.Equal(t, []string{
			"STATUS=waiting: 2 of 3 are here",
			"READY=1",
			"STATUS=serving",
			"STATUS=waiting: no leader",
			"STATUS=serving",
			"STOPPING=1\nSTATUS=handing shards to other nodes\nEXTEND_TIMEOUT_USEC=315000000",
		}, told)
	})
}

func TestStartupDoesNotWaitDuringBoot(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for state, first := range map[string]string{
		"initializing": "READY=1", "starting": "READY=1",
		"running": "STATUS=waiting: peers", "degraded": "STATUS=waiting: peers", "": "STATUS=waiting: peers",
	} {
		var told []string
		tellProgress(ctx, isBooting(state), 0, func() string { return "peers" },
			func(s string) { told = append(told, s) })
		assert.Equal(t, first, told[0], state)
		assert.Contains(t, told, "STATUS=waiting: peers", state)
	}
}
