package conformance_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/client"
	"github.com/droverhq/drover/sharding"
)

// addFunc adds 1 to a counter. It returns the reply, "unknown", "unavailable" or "rejected".
type addFunc func(id string, timeout time.Duration) string

// connectFunc makes a client with one address.
type connectFunc func(address string) addFunc

// eachClient runs a test for the client of each language.
func eachClient(t *testing.T, test func(t *testing.T, connect connectFunc)) {
	if testing.Short() || *target != "" {
		t.Skip("-short or -service is set")
	}
	t.Run("go", func(t *testing.T) {
		t.Parallel()
		test(t, func(address string) addFunc { return goClient(t, address) })
	})
	for language, command := range map[string][]string{
		"typescript": {"node", "../typescript/conformance/client.js"},
		"python":     {"python3", "-B", "../python/conformance/client.py"},
	} {
		t.Run(language, func(t *testing.T) {
			if os.Getenv("ALL_LANGUAGES") == "" {
				t.Skip("ALL_LANGUAGES is not set")
			}
			t.Parallel()
			test(t, func(address string) addFunc { return processClient(t, append(command, address)) })
		})
	}
}

func goClient(t *testing.T, address string) addFunc {
	c, err := client.New(client.Config{Addresses: []string{address}})
	require.NoError(t, err)
	t.Cleanup(func() { c.Close() })
	return func(id string, timeout time.Duration) string {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		var reply json.RawMessage
		switch err := c.Call(ctx, "counter", id, map[string]int{"add": 1}, &reply); {
		case err == nil:
			return string(reply)
		case errors.Is(err, sharding.ErrUnavailable):
			return "unavailable"
		case errors.Is(err, sharding.ErrGone), errors.Is(err, context.DeadlineExceeded):
			return "unknown"
		}
		return "rejected"
	}
}

func processClient(t *testing.T, command []string) addFunc {
	cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
	cmd.Stderr = t.Output()
	in, err := cmd.StdinPipe()
	require.NoError(t, err)
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { cmd.Wait() })
	lines := bufio.NewScanner(out)
	return func(id string, timeout time.Duration) string {
		require.NoError(t, json.NewEncoder(in).Encode(map[string]any{"id": id, "timeout": timeout.Milliseconds()}))
		require.True(t, lines.Scan(), "the client has ended")
		return lines.Text()
	}
}
