package executor

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestWhoComputesIsNotWaitedForAgainAndAgain(t *testing.T) {
	var y yieldPolicy
	now := time.Now()
	y.observe(now, 20*time.Millisecond)
	assert.True(t, y.backoffUntil.IsZero(), "once may be an accident")
	y.observe(now, time.Millisecond)
	y.observe(now, 20*time.Millisecond)
	assert.True(t, y.backoffUntil.IsZero(), "not twice in a row")
	y.observe(now, 10*time.Millisecond)
	assert.Equal(t, 170*time.Millisecond, y.backoffUntil.Sub(now))
}
