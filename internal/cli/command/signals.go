package command

import (
	"context"
	"os"
	"os/signal"
	"syscall"
)

// OnSignals returns contexts that end with the first and the second signal. A closed terminal counts as one.
func OnSignals(parent context.Context) (first, second context.Context, release func()) {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT)
	// SIGPIPE would end this process, and leave the others. If it were ignored, they would inherit that.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	second, endSecond := context.WithCancel(parent)
	first, endFirst := context.WithCancel(second)
	go func() {
		for _, end := range []func(){endFirst, endSecond} {
			select {
			case <-signals:
			case <-second.Done():
			}
			end()
		}
	}()
	return first, second, func() {
		endSecond()
		signal.Stop(signals)
	}
}
