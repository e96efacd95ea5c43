//go:build unix

package launch

import (
	"context"
	"os"
	"os/exec"
	"syscall"
)

// inOwnGroup lets kill reach the service behind a wrapper such as "go run" or "npm start".
func inOwnGroup(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} }

func kill(p *os.Process) { _ = syscall.Kill(-p.Pid, syscall.SIGKILL) } // it may have ended

func interrupt(p *os.Process) { _ = syscall.Kill(-p.Pid, syscall.SIGINT) }

// guard has the group of a process killed when this program ends, even by SIGKILL: a shell in that group waits for the
// end of a pipe. The result waits for that shell, after kill. Without a shell, the group is not guarded.
func guard(p *os.Process) (wait func()) {
	cmd := exec.CommandContext(context.Background(), "/bin/sh", "-c", `trap "" HUP INT TERM; read _; kill -KILL 0`)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: p.Pid}
	_, err := cmd.StdinPipe()
	if err == nil {
		_ = cmd.Start()
	}
	return func() { _ = cmd.Wait() }
}
