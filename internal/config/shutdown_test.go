package config

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestShutdownDelay(t *testing.T) {
	began := time.Unix(1000, 0)
	for _, want := range []struct {
		setting             string
		timeout, delay      time.Duration
		behind, interrupted bool
	}{
		{"auto", 30 * time.Second, 7 * time.Second, true, false},
		{"", 30 * time.Second, 7 * time.Second, true, false},
		{"auto", 30 * time.Second, 0, false, false},
		{"auto", 4 * time.Second, 3 * time.Second, true, false},
		{"0", 30 * time.Second, 0, true, false},
		{"25s", 30 * time.Second, 25 * time.Second, false, false},
		{"25s", 30 * time.Second, 0, true, true},
	} {
		c := Default()
		c.Name = "a"
		c.ShutdownDelay, c.ShutdownTimeout = want.setting, want.timeout
		assert.NoError(t, c.Validate(nil))
		times := ShutdownTimesOf(c, began.Add(want.timeout), want.behind, want.interrupted)
		assert.Equal(t, want.delay, times.Forward.Sub(began), "%+v", want)
	}
	for _, wrong := range []string{"26s", "-1s", "7", "yes"} {
		c := Default()
		c.Name = "a"
		c.ShutdownDelay = wrong
		assert.ErrorContains(t, c.Validate(nil), "shutdown_delay", wrong)
	}
}
