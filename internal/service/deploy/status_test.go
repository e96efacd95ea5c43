package deploy

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

// slowCode describes itself after a delay.
type slowCode time.Duration

func (slowCode) Close() error { return nil }

func (s slowCode) Call(ctx context.Context, _ []byte) ([]byte, error) {
	select {
	case <-time.After(time.Duration(s)):
		return []byte(`{"v":1,"release":"r","version":1}`), nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// A rollback waits for the service's timeout, which may be longer than a status waits.
func TestASlowPreviousURLIsNotReportedAsRefused(t *testing.T) {
	for timeout, refused := range map[time.Duration]bool{5 * inspectTimeout: false, inspectTimeout / 2: true} {
		synctest.Test(t, func(t *testing.T) {
			previous := at("a", 1)
			h := &Host{codes: map[location]*loaded{locationOf(previous): {code: slowCode(2 * inspectTimeout)}}}
			h.file.Service.Timeout = timeout
			ctx, cancel := context.WithTimeout(t.Context(), inspectTimeout)
			defer cancel()
			assert.Equal(t, refused, h.checkPrevious(ctx, &previous) != "", "timeout %s", timeout)
		})
	}
}
