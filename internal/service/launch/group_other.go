//go:build !unix

package launch

import (
	"os"
	"os/exec"
)

func inOwnGroup(*exec.Cmd) {}

func kill(p *os.Process) { _ = p.Kill() } // it may have ended

func interrupt(p *os.Process) { kill(p) }

func guard(*os.Process) (wait func()) { return func() {} }
