package batcher

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOnChange(t *testing.T) {
	run(t, "reports new code, and nothing else", Config{}, func(t *testing.T, b *Batcher, f *fake) {
		var changes atomic.Int32
		cancel := b.OnChange(func() { changes.Add(1) })
		expect := func(n int32) {
			<-time.After(3 * describeEvery)
			require.Equal(t, n, changes.Swap(0))
		}
		expect(0)
		f.with(func() { f.version = 2 })
		expect(1)
		b.Activate(Target{Turns: f})
		expect(1)
		cancel()
		b.Activate(Target{Turns: f})
		expect(0)
	})
}
