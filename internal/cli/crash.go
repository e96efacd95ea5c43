package cli

import (
	"os"
	"runtime/debug"
)

// abortOnCrash makes a panic or a fatal error of the Go runtime end the process with SIGABRT. By default Go exits with
// code 2, which tells a service manager that the configuration is wrong and that a restart would not help.
func abortOnCrash() {
	if os.Getenv("GOTRACEBACK") == "" {
		debug.SetTraceback("crash")
	}
}
