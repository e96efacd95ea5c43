//go:build !unix

package httpapi

import "runtime"

// awaitPoller only yields, because the poller takes no pipes here.
func awaitPoller() { runtime.Gosched() }
