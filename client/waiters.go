package client

import (
	"context"
	"sync/atomic"
)

// waiters counts the callers that wait for the results of one request. If some have canceled and no other is left, it
// aborts the request, so that the node does not start their messages. A request cannot withdraw a single line.
type waiters struct {
	count    atomic.Int32 // one more while the request may take further calls
	canceled atomic.Bool
	abort    context.CancelFunc // set before the request itself leaves
}

func (w *waiters) join() { w.count.Add(1) }

func (w *waiters) leave(canceled bool) {
	if canceled {
		w.canceled.Store(true)
	}
	left := w.count.Add(-1)
	if left == 0 && w.canceled.Load() {
		w.abort()
	}
}
