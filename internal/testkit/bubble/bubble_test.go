package bubble

import (
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestSleepNeedsABubble(t *testing.T) { assert.Panics(t, func() { Sleep(time.Hour) }) }

func TestSlowServerTakesVirtualTime(t *testing.T) {
	Test(t, func(t *testing.T) {
		server := Serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			Sleep(time.Hour)
			io.WriteString(w, "late")
		}))
		defer server.Close()
		began := Clock(t)()
		r, err := Client(t).Get(server.URL)
		require.NoError(t, err)
		defer r.Body.Close()
		body, err := io.ReadAll(r.Body)
		require.NoError(t, err)
		assert.Equal(t, "late", string(body))
		assert.Equal(t, time.Hour, Clock(t)().Sub(began).Round(time.Second))
	})
}

// The watchdog's ticker must not keep a test alive in which nothing else can happen.
func TestDeadlockEndsTheTest(t *testing.T) {
	assert.Panics(t, func() { Test(t, func(*testing.T) { select {} }) })
}

func TestStallOfZeroDisablesTheWatchdog(t *testing.T) {
	defer func(d time.Duration) { *stallTimeout = d }(*stallTimeout)
	*stallTimeout = 0
	Test(t, func(*testing.T) { Sleep(time.Hour) })
}
