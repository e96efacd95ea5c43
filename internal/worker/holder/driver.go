package holder

import (
	"time"

	"github.com/droverhq/drover/internal/protocol/workerapi"
)

// Driver takes the place of a worker's network, clock and timer.
type Driver interface {
	// Exchange moves the clock to the worker's next call, and answers that.
	Exchange(answer func(workerapi.Call) workerapi.Reply)
	// Disconnect moves the clock by at least a duration, during which no call is answered.
	Disconnect(time.Duration)
	// Close cancels the handlers that are left.
	Close()
}

// Drive starts a *worker.Worker under a driver, instead of its Run. Package worker sets it for package workertest, so
// that it is no part of its API.
var Drive func(worker any) Driver
