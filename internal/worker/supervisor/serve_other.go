//go:build !unix

package supervisor

import (
	"errors"
	"os"
)

var errUnsupported = errors.New("this system has no process groups: use Linux or macOS, or a worker library")

func startDetached([]string, []*os.File) (*os.Process, error) { return nil, errUnsupported }

func resume(*os.Process) {}

// Serve is the supervisor, which needs Unix.
func Serve() error { return errUnsupported }
