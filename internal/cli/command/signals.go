package command

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// echoTime is how long a repeated signal counts as the first. A parent such as npm passes on what its group has got.
const echoTime = time.Second

// OnSignals returns contexts that end with the first and the second signal. A closed terminal counts as one.
func OnSignals(parent context.Context) (first, second context.Context, release func()) {
	signals := make(chan os.Signal, 2)
	if !signal.Ignored(syscall.SIGHUP) { // as under nohup
		signal.Notify(signals, syscall.SIGHUP)
	}
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGQUIT)
	// SIGPIPE would end this process, and leave the others. If it were ignored, they would inherit that.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	second, endSecond := context.WithCancel(parent)
	first, endFirst := context.WithCancel(second)
	go func() {
		for began := (time.Time{}); second.Err() == nil; {
			select {
			case <-signals:
			case <-second.Done():
			}
			if began.IsZero() {
				began = time.Now()
				endFirst()
			} else if time.Since(began) > echoTime {
				endSecond()
			}
		}
	}()
	return first, second, func() {
		endSecond()
		signal.Stop(signals)
	}
}
