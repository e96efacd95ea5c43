package router

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/testkit/seeded"
	"github.com/droverhq/drover/sharding"
)

// wire joins hubs without goroutines: the sender's goroutine runs Handle of the other hub.
type wire struct {
	self sharding.Member
	hubs map[sharding.Member]*Hub
	cut  *atomic.Int64 // whoever sends to this node gets an error
}

func (w *wire) Send(to sharding.Member, head, payload []byte) error {
	if protocol.FrameKind(head[1]) != protocol.FrameRouteReply && w.cut.Load() == int64(to.Node[0]) {
		return errors.New("it cannot be reached")
	}
	return w.hubs[to].Handle(w.self, slices.Concat(head, payload))
}

func (w *wire) SendNow(to sharding.Member, head, payload []byte) error {
	return w.Send(to, head, payload)
}

// Many goroutines do everything at once, for the race detector. Nobody gets another's answer,
// nobody waits for ever, and each message that was sent is handled once or becomes a dead letter.
func TestEverythingAtOnce(t *testing.T) {
	members := membersOf("a", "b", "c")
	hubs, cut := map[sharding.Member]*Hub{}, &atomic.Int64{}
	var told, handled, lost atomic.Int64 // of Tells
	var seen sync.Map
	handle := func(_ context.Context, b []byte) ([]byte, error) {
		if _, twice := seen.LoadOrStore(string(b), true); twice {
			t.Errorf("%s was handled twice", b)
		}
		if b[0] == 't' {
			handled.Add(1)
		}
		return b, nil
	}
	for _, m := range members {
		hubs[m.Member] = nil
	}
	start := time.Now()
	for _, m := range members {
		hubs[m.Member] = NewHub(Config{
			Self:   m.Member,
			Sender: &wire{m.Member, hubs, cut},
			Now:    func() sharding.Instant { return sharding.Instant(time.Since(start)) + 1 },
			Logger: slog.New(slog.DiscardHandler),
			DeadLetter: func(d DeadLetter) {
				if !d.Ask {
					lost.Add(1)
				}
			},
		})
	}
	for _, m := range members {
		hubs[m.Member].SetMembers(members)
	}
	var work sync.WaitGroup
	ended := make(chan struct{})
	churn := func(f func()) {
		work.Go(func() {
			for {
				select {
				case <-ended:
					return
				default:
					f()
				}
			}
		})
	}
	for _, m := range members {
		h := hubs[m.Member]
		churn(func() {
			deregister, err := h.Register("/x", handle, RouteeOptions{Workers: 3, MailboxSize: 50})
			if !assert.NoError(t, err) {
				return
			}
			<-time.After(seeded.N(20 * time.Millisecond))
			deregister()
		})
		churn(func() {
			h.SetMembers(members[seeded.N(3):])
			h.PeerDown(members[seeded.N(3)].Member)
			h.PeerUp(members[seeded.N(3)].Member)
			h.Mailboxes()
			<-time.After(seeded.N(time.Millisecond))
		})
	}
	churn(func() { cut.Store('a' + seeded.N[int64](4)); <-time.After(time.Millisecond) })
	var number atomic.Int64
	var askers sync.WaitGroup
	for _, m := range members {
		for s := RoundRobin; s <= Broadcast; s++ {
			askers.Go(func() {
				for time.Since(start) < time.Second {
					r, err := Open(hubs[m.Member], "/x", s,
						ExtractPayloadKey(func(b []byte) string { return string(b) }),
						MailboxDepthRefresh(time.Millisecond))
					if !assert.NoError(t, err) {
						return
					}
					for range 200 {
						if s == Broadcast {
							break
						}
						if seeded.N(2) == 0 {
							told.Add(1)
							_ = r.Tell(fmt.Append(nil, "t", number.Add(1))) // an error is a dead letter too
							continue
						}
						b := fmt.Append(nil, "a", number.Add(1))
						ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
						got, err := r.Ask(ctx, b)
						cancel()
						if err == nil {
							assert.Equal(t, string(b), string(got))
						} else if errors.Is(err, context.DeadlineExceeded) {
							t.Errorf("no answer: %v", err)
						}
					}
					r.Stats()
					r.Stop()
				}
			})
		}
	}
	askers.Wait()
	close(ended)
	work.Wait()
	for _, h := range hubs {
		require.NoError(t, h.Close(t.Context()))
		assert.Zero(t, h.asks.Len())
	}
	assert.Positive(t, handled.Load())
	assert.Equal(t, told.Load(), handled.Load()+lost.Load(), "a Tell is handled once, or one dead letter")
}
