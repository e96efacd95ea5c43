package client

import (
	"context"
	"sync/atomic"
	"time"
)

const (
	retryReserve      = 10          // the most retries that can be saved up
	retryRefill       = time.Second // adds one retry, so that a client without successes can still retry
	successesPerRetry = 10
	// After recoveryTime without a refusal, each success earns two retries, so that the waiting calls soon go on.
	recoveryTime = time.Second
)

// retryBudget limits the retries that a client makes after refusals, so that they add little to the load that has
// caused them. Each type has its own, so that one in trouble cannot use up the retries of the others. Calls get tokens
// in the order in which they began to wait.
type retryBudget struct {
	tokens    chan struct{}
	created   time.Time
	refusedAt atomic.Int64 // the latest refusal, as the time since created
	successes atomic.Uint64
	refilling atomic.Bool // a timer runs, as it does whenever tokens is not full
}

func newRetryBudget() *retryBudget {
	b := &retryBudget{tokens: make(chan struct{}, retryReserve), created: time.Now()}
	for range retryReserve {
		b.deposit()
	}
	return b
}

func (b *retryBudget) recordRefusal() { b.refusedAt.Store(int64(time.Since(b.created))) }

func (b *retryBudget) recordSuccess() {
	switch {
	case len(b.tokens) == retryReserve:
	case time.Since(b.created)-time.Duration(b.refusedAt.Load()) >= recoveryTime:
		b.deposit()
		b.deposit()
	case b.successes.Add(1)%successesPerRetry == 0:
		b.deposit()
	}
}

func (b *retryBudget) deposit() {
	select {
	case b.tokens <- struct{}{}:
	default:
	}
}

// acquire waits for a token, and reports whether it has got one before the timeout or the end of a context.
func (b *retryBudget) acquire(ctx, life context.Context, timeout time.Duration) bool {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-b.tokens:
		b.refill()
		return true
	case <-timer.C:
	case <-ctx.Done():
	case <-life.Done():
	}
	return false
}

// refill adds tokens over time, until the reserve is full.
func (b *retryBudget) refill() {
	if b.refilling.Swap(true) {
		return
	}
	time.AfterFunc(retryRefill, func() {
		b.refilling.Store(false)
		if b.deposit(); len(b.tokens) < retryReserve {
			b.refill()
		}
	})
}
