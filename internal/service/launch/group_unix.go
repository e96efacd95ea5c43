//go:build unix

package launch

import (
	"os"
	"os/exec"
	"syscall"
)

// inOwnGroup lets kill reach the service behind a wrapper such as "go run" or "npm start".
func inOwnGroup(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} }

func kill(p *os.Process) { _ = syscall.Kill(-p.Pid, syscall.SIGKILL) } // it may have ended
