package router

import (
	"bytes"
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// With any number of workers and senders, a worker takes each message once. A single worker
// takes the messages of a sender in order. The payload belongs to the worker for good.
func TestMailboxKeepsWhatItTook(t *testing.T) {
	const senders, each = 4, 3000
	for _, workers := range []int{1, 3} {
		t.Run(fmt.Sprint(workers), func(t *testing.T) {
			m := newMailbox(workers, senders*each, 64<<20)
			var kept [senders][]letter
			var mu sync.Mutex
			var work, send sync.WaitGroup
			for range workers {
				work.Go(func() {
					for batch := m.take(nil); len(batch) > 0; batch = m.take(batch) {
						for i := range batch {
							mu.Lock()
							from := batch[i].ask
							kept[from] = append(kept[from], batch[i])
							mu.Unlock()
							m.free(&batch[i])
						}
					}
				})
			}
			// The texts are shorter and longer than what shares memory.
			text := func(from, n int) []byte { return bytes.Repeat(fmt.Appendf(nil, "%d/%d,", from, n), 1+n%100) }
			for from := range senders {
				send.Go(func() {
					for n := range each {
						payload := text(from, n)
						_, ok := m.put(letter{ask: uint64(from), payload: payload})
						assert.True(t, ok)
						clear(payload) // the sender's memory is used again
					}
				})
			}
			send.Wait()
			m.close()
			work.Wait()
			assert.Zero(t, m.depth())
			for from, all := range kept {
				require.Len(t, all, each)
				seen := map[string]bool{}
				for n, l := range all {
					if workers == 1 {
						require.Equal(t, text(from, n), l.payload)
					}
					seen[string(l.payload)] = true
					_ = append(l.payload, "never in another's"...)
				}
				for n := range each {
					require.True(t, seen[string(text(from, n))], "%d of %d", n, from)
				}
			}
			_, ok := m.put(letter{})
			assert.False(t, ok, "it is closed")
		})
	}
}

// A message waits for no other one while a worker is idle.
func TestIdleWorkersTakeWhatWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMailbox(3, 10, 1000)
		var slow, quick atomic.Int64
		for range 3 {
			go func() {
				for batch := m.take(nil); len(batch) > 0; batch = m.take(batch) {
					for i := range batch {
						if batch[i].ask == 1 {
							time.Sleep(time.Hour)
							slow.Add(1)
						} else {
							quick.Add(1)
						}
						m.free(&batch[i])
					}
				}
			}()
		}
		for _, ask := range []uint64{1, 1, 0, 0, 0, 0, 0} {
			_, ok := m.put(letter{ask: ask})
			require.True(t, ok)
		}
		synctest.Wait()
		assert.EqualValues(t, 5, quick.Load())
		assert.EqualValues(t, 2, m.depth())
		m.close()
		time.Sleep(2 * time.Hour)
		assert.EqualValues(t, 2, slow.Load())
	})
}

// Only messages that wait count towards the bounds. Those that workers have in hand
// do not, however many a worker has taken at once.
func TestMailboxBounds(t *testing.T) {
	for _, workers := range []int{1, 2} {
		m := newMailbox(workers, 3, 1000)
		batch := []letter(nil)
		for range 2 {
			for range 3 + workers - int(m.depth()) {
				_, ok := m.put(letter{payload: []byte("x")})
				require.True(t, ok)
			}
			why, ok := m.put(letter{payload: []byte("x")})
			assert.False(t, ok)
			assert.Equal(t, "the mailbox is full", why)
			batch = m.take(batch)
			why, _ = m.put(letter{payload: []byte("x")})
			assert.Equal(t, "the mailbox is full", why, "what is taken is not done")
			m.free(&batch[0])
			assert.EqualValues(t, 2+workers, m.depth())
			for i := range batch[1:] {
				m.free(&batch[1+i])
			}
		}
	}
}

// Mailboxes are bounded, and no worker begins an Ask whose deadline has passed.
func TestMailboxes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b")
		n.node("a").SetMembers(membersOf("b"))
		r := newRouter(t, n.node("a"), RoundRobin)
		require.NoError(t, r.Tell(job{"sleep"}))
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := r.Ask(ctx, job{"late"})
		assert.ErrorIs(t, err, context.DeadlineExceeded)
		for range 4 {
			require.NoError(t, r.Tell(job{"x"}))
		}
		require.NoError(t, r.Tell(job{"too many"}))
		_, err = r.Ask(t.Context(), job{"too many"})
		assert.ErrorIs(t, err, ErrBusy)
		assert.ErrorContains(t, err, "mailbox is full")
		require.Len(t, n.node("b").dead, 1)
		time.Sleep(2 * time.Minute)
		synctest.Wait()
		assert.Equal(t, []string{"sleep", "x", "x", "x", "x"}, n.node("b").jobs)
	})
}

// A mailbox is bounded by bytes as well, and takes one message of any size while it is empty.
func TestMailboxBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b")
		a := n.node("a")
		a.SetMembers(membersOf("b"))
		slow := func(_ context.Context, b []byte) ([]byte, error) { time.Sleep(time.Second); return b, nil }
		_, err := n.node("b").Register("/small", slow, RouteeOptions{MailboxBytes: 10})
		require.NoError(t, err)
		r, err := Open(a.Hub, "/small", RoundRobin)
		require.NoError(t, err)
		large := bytes.Repeat([]byte{1}, 100)
		go func() {
			time.Sleep(time.Millisecond)
			_, err := r.Ask(t.Context(), []byte{1})
			assert.ErrorIs(t, err, ErrBusy)
			assert.ErrorContains(t, err, "too many bytes")
		}()
		got, err := r.Ask(t.Context(), large)
		require.NoError(t, err)
		assert.Equal(t, large, got)
	})
}

// A handler that ends its goroutine ends neither its worker nor what waits behind its message.
func TestHandlerThatEndsItsGoroutine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, workers := range []int{1, 2} {
			n := open(t, "a", "b")
			n.node("a").SetMembers(membersOf("b"))
			_, err := n.node("b").Register("/exit", func(_ context.Context, b []byte) ([]byte, error) {
				time.Sleep(time.Second)
				if string(b) == "exit" {
					runtime.Goexit()
				}
				return b, nil
			}, RouteeOptions{Workers: workers})
			require.NoError(t, err)
			r, err := Open(n.node("a").Hub, "/exit", RoundRobin)
			require.NoError(t, err)
			var asks sync.WaitGroup
			for i := range 12 {
				text := []string{"exit", "exit", "x"}[i%3]
				asks.Go(func() {
					reply, err := r.Ask(t.Context(), []byte(text))
					if text == "exit" {
						assert.ErrorContains(t, err, "ended its goroutine")
					} else {
						assert.Equal(t, text, string(reply))
					}
				})
			}
			asks.Wait()
			synctest.Wait() // a message leaves the depth after its reply is sent
			i := slices.IndexFunc(n.node("b").Mailboxes(), func(s MailboxStats) bool { return s.Path == "/exit" })
			assert.Equal(t, MailboxStats{Path: "/exit", Handled: 12, Failed: 8}, n.node("b").Mailboxes()[i])
		}
	})
}

// Messages that are still being handled count towards the depth until they are done, also
// while their routee is taken away. `drover cluster drain --wait` and metrics rely on that.
func TestDepthUntilTheLastMessageIsDone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a")
		deregister := n.node("a").work(t, "/more")
		r, err := New[job, result](n.node("a").Hub, "/more", RoundRobin)
		require.NoError(t, err)
		require.NoError(t, r.Tell(job{"sleep"}))
		left := func() (sum uint64) {
			for _, m := range n.node("a").Mailboxes() {
				sum += m.Depth
			}
			return sum
		}
		require.EqualValues(t, 1, left())
		go deregister()
		synctest.Wait()
		assert.EqualValues(t, 1, left())
		time.Sleep(time.Hour)
		assert.Zero(t, left())
	})
}

// A mailbox frees the memory of a flood once few messages come at a time.
func TestMailboxAfterAFlood(t *testing.T) {
	const flood = 100_000
	for _, workers := range []int{1, 2} {
		m := newMailbox(workers, flood, 64<<20)
		var batch []letter
		for _, n := range append([]int{flood}, make([]int, 1000)...) {
			for range max(1, n) {
				_, ok := m.put(letter{})
				require.True(t, ok)
			}
			for m.depth() > 0 {
				batch = m.take(batch)
				for i := range batch {
					m.free(&batch[i])
				}
			}
		}
		assert.Less(t, cap(m.waiting)+cap(batch), flood/10, "%d workers", workers)
	}
}
