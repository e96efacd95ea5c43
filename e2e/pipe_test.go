//go:build linux

package e2e

import (
	"bufio"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// With the log in a pipe Ctrl-C ends its reader too, and mostly first: the node drains and ends in order all the same,
// though every line that it still logs fails.
func TestCtrlCWithTheLogInAPipe(t *testing.T) {
	beside(t)
	cmd := exec.Command(drover, "run", "--config", shippedConfig, "--set", "name=piped",
		"--set", "data_dir="+filepath.Join(t.TempDir(), "data"), "--set", "gossip.bind=127.0.0.1:0",
		"--set", "transport.bind=127.0.0.1:0", "--set", "http.address=127.0.0.1:0")
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	log, err := cmd.StderrPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	late := time.AfterFunc(patience, func() { cmd.Process.Kill() })
	defer late.Stop()
	lines := bufio.NewScanner(log)
	for lines.Scan() && !strings.Contains(lines.Text(), "msg=joined") {
	}
	require.NoError(t, lines.Err())
	require.NoError(t, log.Close())
	require.NoError(t, cmd.Process.Signal(syscall.SIGINT))
	require.NoError(t, cmd.Wait())
}
