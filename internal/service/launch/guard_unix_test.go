//go:build unix

package launch

import (
	"io"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A process and its children end with a parent that is killed. They inherit a pipe, whose end shows that.
func TestChildrenEndWithAKilledParent(t *testing.T) {
	if os.Getenv("LAUNCH_TEST_PARENT") != "" {
		script := "sleep 120 & echo started >&3; echo listening on http://127.0.0.1:1; wait"
		_, err := Start(t.Context(), Config{Command: []string{"sh", "-c", script}})
		require.NoError(t, err)
		require.NoError(t, syscall.Kill(os.Getpid(), syscall.SIGKILL))
	}
	r, w, err := os.Pipe()
	require.NoError(t, err)
	defer r.Close()
	parent := exec.Command(os.Args[0], "-test.run="+t.Name())
	parent.Env, parent.ExtraFiles = append(os.Environ(), "LAUNCH_TEST_PARENT=1"), []*os.File{w}
	require.Error(t, parent.Run())
	w.Close()
	require.NoError(t, r.SetDeadline(time.Now().Add(time.Minute)))
	output, err := io.ReadAll(r)
	require.NoError(t, err)
	require.Equal(t, "started\n", string(output))
}
