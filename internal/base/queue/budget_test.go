package queue

import (
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/testkit/seeded"
)

func fill(s *Share, bytes int, ahead bool) (n int) {
	for s.Take(bytes, ahead) {
		n++
	}
	return n
}

// One type alone may have all the room; with others it leaves them the last part, by messages and by bytes.
func TestTheLastPartIsForOtherTypes(t *testing.T) {
	b := NewBudget(1600, 16000)
	greedy := b.Share()
	assert.Equal(t, 1600, fill(greedy, 1, false))
	greedy.Give(1600, 1600, false)
	modest, another := b.Share(), b.Share()
	assert.Equal(t, 1500, fill(greedy, 1, false))
	assert.Equal(t, 100, fill(modest, 1, false))
	assert.Zero(t, fill(another, 1, false), "the budget is the node's")
	modest.Give(100, 100, false)
	greedy.Give(1500, 1500, false)
	assert.Equal(t, 15, fill(greedy, 1000, false))
	assert.Equal(t, 1, fill(modest, 1000, false))
	messages, bytes := b.Used()
	assert.EqualValues(t, []int64{16, 16000}, []int64{messages, bytes})
	assert.EqualValues(t, 6, b.Refused())
}

func TestWhatIsAheadHasHalf(t *testing.T) {
	b := NewBudget(10, 1000)
	s, other := b.Share(), b.Share()
	assert.Equal(t, 3, func() (n int) {
		for range 3 {
			if s.Take(1, true) {
				n++
			}
		}
		return n
	}())
	assert.Equal(t, 2, fill(other, 1, true), "of all types together")
	assert.Equal(t, 5, fill(s, 1, false))
	s.Give(3, 3, true)
	assert.Equal(t, 3, fill(s, 1, true))
}

// Whoever takes and gives at once, and is refused, all comes back.
func TestAccountsBalance(t *testing.T) {
	b := NewBudget(50, 5000)
	var all sync.WaitGroup
	for range 8 {
		s := b.Share()
		all.Go(func() {
			for range 20_000 {
				size, ahead := seeded.N(400), seeded.N(3) == 0
				if s.Take(size, ahead) {
					s.Give(1, size, ahead)
				}
			}
		})
	}
	all.Wait()
	assert.Zero(t, b.all.messages.Load())
	assert.Zero(t, b.all.bytes.Load())
	assert.Zero(t, b.ahead.messages.Load())
	assert.Zero(t, b.ahead.bytes.Load())
}

func TestDefaults(t *testing.T) {
	b := NewBudget(0, 0)
	assert.EqualValues(t, []int64{DefaultMessages, DefaultBytes}, []int64{b.maxMessages, b.maxBytes})
}
