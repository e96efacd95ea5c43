// Package wait has a sleep that a context can end.
package wait

import (
	"context"
	"time"
)

// For returns nil after a duration, or the context's error if that ends first.
func For(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
