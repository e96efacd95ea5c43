package cli

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// A node that the Go runtime ends does not exit with the code of a configuration error.
func TestCrashIsNotExitCode2(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a node")
	}
	cmd := exec.CommandContext(t.Context(), "sh", "-c", `ulimit -c 0; : >node.toml; exec drover run --set name=a \
		--set gossip.bind=127.0.0.1:0 --set transport.bind=127.0.0.1:0 --set http.address=127.0.0.1:0`)
	cmd.Dir, cmd.Env = t.TempDir(), append(os.Environ(), "GOTRACEBACK=")
	stderr, err := cmd.StderrPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	for log, line := bufio.NewReader(stderr), ""; !strings.Contains(line, "node started"); {
		line, err = log.ReadString('\n')
		require.NoError(t, err)
	}
	require.NoError(t, cmd.Process.Signal(syscall.SIGQUIT)) // the runtime treats it as a fatal error
	io.Copy(io.Discard, stderr)
	require.ErrorContains(t, cmd.Wait(), "signal: aborted")
}
