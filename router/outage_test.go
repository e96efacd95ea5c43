package router

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
)

// refusal is an error whose nil pointer, returned by mistake, panics once it is read.
type refusal struct{ text string }

func (r *refusal) Error() string { return r.text }

// A handler's error that panics when it is read ends its message, and not the node. A
// handler that gave up at the asker's deadline has not answered: the outcome is unknown.
func TestErrorsOfHandlers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b")
		a := n.node("a")
		for _, s := range []*station{a, n.node("b")} {
			_, err := s.Register("/odd", func(ctx context.Context, payload []byte) ([]byte, error) {
				if string(payload) == "nil" {
					var none *refusal
					return nil, none
				}
				<-ctx.Done()
				return nil, fmt.Errorf("the service does not answer: %w", ctx.Err())
			}, RouteeOptions{})
			require.NoError(t, err)
		}
		r, err := Open(a.Hub, "/odd", RoundRobin)
		require.NoError(t, err)
		for range 2 {
			_, err = r.Ask(t.Context(), []byte("nil"))
			assert.ErrorContains(t, err, "the routee panicked")
			assert.NoError(t, r.Tell([]byte("nil")))
		}
		for range 2 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, err = r.Ask(ctx, []byte("slow"))
			cancel()
			assert.ErrorIs(t, err, context.DeadlineExceeded)
			assert.NotErrorAs(t, err, new(*RouteeError))
		}
	})
}

// A router treats its own node as any other. The asker owns its answer, from
// whichever node it comes: a routee that keeps its buffer does not write into it.
func TestAnswersAreCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b")
		for _, name := range []string{"a", "b"} {
			var buffer []byte
			_, err := n.node(name).Register("/buffer", func(_ context.Context, payload []byte) ([]byte, error) {
				buffer = append(buffer[:0], payload...)
				return buffer, nil
			}, RouteeOptions{})
			require.NoError(t, err)
		}
		r, err := Open(n.node("a").Hub, "/buffer", RoundRobin)
		require.NoError(t, err)
		var replies [][]byte
		for _, b := range []string{"0", "1", "2", "3"} {
			reply, err := r.Ask(t.Context(), []byte(b))
			require.NoError(t, err)
			replies = append(replies, reply)
		}
		assert.Equal(t, "0123", string(bytes.Join(replies, nil)))
	})
}

// When a node ends before its routee is done, the asker hears of it as far as there
// is time. A message that was begun may have been done, and one that waited was not.
func TestAsksThatAnEndCutsShort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b")
		a, b := n.node("a"), n.node("b")
		_, err := b.Register("/slow", func(ctx context.Context, _ []byte) ([]byte, error) {
			<-ctx.Done()
			time.Sleep(time.Second)
			return nil, ctx.Err()
		}, RouteeOptions{})
		require.NoError(t, err)
		a.SetMembers(membersOf("b"))
		r, err := Open(a.Hub, "/slow", RoundRobin)
		require.NoError(t, err)
		errs := make(chan error, 2)
		for range 2 {
			go func() { _, err := r.Ask(t.Context(), []byte("x")); errs <- err }()
			synctest.Wait()
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorContains(t, b.Close(ctx), "still busy")
		began := time.Now()
		require.NoError(t, b.Close(t.Context()))
		assert.Equal(t, time.Second, time.Since(began), "the second Close waits for the handlers")
		synctest.Wait()
		require.Len(t, errs, 2)
		both := errors.Join(<-errs, <-errs)
		assert.ErrorIs(t, both, ErrGone)
		assert.ErrorIs(t, both, ErrBusy)
	})
}

// The asker also hears of it if the node has never answered it before, so that the
// connection has yet to be made.
func TestFirstAnswerThatAnEndCutsShort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b")
		a, b := n.node("a"), n.node("b")
		b.cfg.Sender = connecting{gate{n, b.cfg.Self}, new(atomic.Bool)}
		slow := func(ctx context.Context, _ []byte) ([]byte, error) { <-ctx.Done(); return nil, ctx.Err() }
		_, err := b.Register("/slow", slow, RouteeOptions{})
		require.NoError(t, err)
		a.SetMembers(membersOf("b"))
		r, err := Open(a.Hub, "/slow", RoundRobin)
		require.NoError(t, err)
		failed := make(chan error, 1)
		go func() { _, err := r.Ask(t.Context(), []byte("x")); failed <- err }()
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorContains(t, b.Close(ctx), "still busy")
		require.NoError(t, b.Close(t.Context()))
		assert.ErrorIs(t, <-failed, ErrGone)
	})
}

// A routee that fails writes a line a second, however many messages come.
func TestLinesOfFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a")
		r := newRouter(t, n.node("a"), RoundRobin)
		for range 100 {
			for _, name := range []string{"fail", "panic"} {
				require.NoError(t, r.Tell(job{name}))
				synctest.Wait()
			}
			time.Sleep(20 * time.Millisecond)
		}
		assert.Equal(t, 2, strings.Count(n.log.String(), "a routee could not handle a message"))
		assert.Equal(t, 2, strings.Count(n.log.String(), "a routee panicked"))
		assert.Contains(t, n.log.String(), "repeated=49")
	})
}

// The count of messages never goes back, even if somebody reads it while the router
// tries a message that cannot be sent. Prometheus would take that for a new beginning.
func TestSentNeverGoesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b")
		a := n.node("a")
		a.SetMembers(membersOf("b"))
		r := newRouter(t, a, RoundRobin)
		require.NoError(t, r.Tell(job{"x"}))
		var meanwhile uint64
		a.cfg.Sender = senderFunc(func(sharding.Member, []byte, []byte) error {
			meanwhile = r.Stats()[0].Sent
			return ErrBusy
		})
		assert.ErrorIs(t, r.Tell(job{"x"}), ErrBusy)
		assert.GreaterOrEqual(t, r.Stats()[0].Sent, meanwhile)
		a.cfg.Sender = gate{n, a.cfg.Self}
		require.NoError(t, r.Tell(job{"x"}))
		assert.Equal(t, uint64(2), r.Stats()[0].Sent)
	})
}

type senderFunc func(to sharding.Member, head, payload []byte) error

func (f senderFunc) Send(to sharding.Member, head, payload []byte) error { return f(to, head, payload) }

func (f senderFunc) SendNow(to sharding.Member, head, payload []byte) error {
	return f(to, head, payload)
}

// breaking has a connection that is being made, in vain: what Send takes is lost.
type breaking struct{ senderFunc }

func (breaking) Send(sharding.Member, []byte, []byte) error { return nil }

// connecting has a connection that is made once a frame asks for it, and stands
// a moment later: Send takes frames meanwhile, as the transport does.
type connecting struct {
	gate
	up *atomic.Bool
}

func (c connecting) SendNow(to sharding.Member, head, payload []byte) error {
	if !c.up.Load() {
		time.AfterFunc(time.Millisecond, func() { c.up.Store(true) })
		return errors.New("the connection is being made")
	}
	return c.Send(to, head, payload)
}

// ErrStopped says that a message was not sent, so the sender may send it elsewhere. An Ask
// that waits when the node is stopped gets another error, because its message was sent.
func TestAskThatWaitsWhenTheNodeStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b")
		a := n.node("a")
		a.SetMembers(membersOf("b"))
		r := newRouter(t, a, RoundRobin)
		failed := make(chan error, 1)
		go func() { _, err := r.Ask(t.Context(), job{"sleep"}); failed <- err }()
		synctest.Wait()
		require.NoError(t, a.Close(t.Context()))
		err := <-failed
		assert.ErrorIs(t, err, ErrGone)
		assert.NotErrorIs(t, err, ErrStopped)
		_, err = r.Ask(t.Context(), job{"x"})
		assert.ErrorIs(t, err, ErrStopped)
	})
}

// AskAll does not wait for a node that the cluster gives up while it still asks others.
func TestNodeThatGoesDuringABroadcast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b", "c")
		a := n.node("a")
		r := newRouter(t, a, Broadcast)
		n.set(n.mute, true, "c")
		a.cfg.Sender = senderFunc(func(to sharding.Member, head, payload []byte) error {
			if to.Node == "b" {
				a.SetMembers(membersOf("a", "b"))
				a.Gone(membersOf("c")[0].Member)
			}
			return gate{n, a.cfg.Self}.Send(to, head, payload)
		})
		began := time.Now()
		answers, err := r.AskAll(t.Context(), job{"x"})
		require.NoError(t, err)
		assert.Zero(t, time.Since(began))
		assert.NoError(t, answers[1].Err)
		assert.ErrorIs(t, answers[2].Err, ErrNoRoutees)
	})
}

// Reports that are kept for ever are kept until the next one. A node that answers,
// but not for this path, has no routee there any more.
func TestWaitForRouteesThatWereTakenAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b")
		r, err := New[job, result](n.node("a").Hub, "/gone", SmallestMailbox, MailboxDepthStaleAfter(0))
		require.NoError(t, err)
		deregister := n.node("b").work(t, "/gone")
		require.NoError(t, r.WaitForRoutees(t.Context(), 1))
		deregister()
		time.Sleep(2 * time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		assert.ErrorIs(t, r.WaitForRoutees(ctx, 1), context.DeadlineExceeded)
	})
}

// A handler that waits for routees which cannot come any more does not hold up the end of its node.
func TestHandlerThatWaitsForRouteesWhileItsNodeEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a")
		a := n.node("a")
		next, err := Open(a.Hub, "/next", RoundRobin)
		require.NoError(t, err)
		waits := func(ctx context.Context, _ []byte) ([]byte, error) { return nil, next.WaitForRoutees(ctx, 1) }
		_, err = a.Register("/first", waits, RouteeOptions{})
		require.NoError(t, err)
		r, err := Open(a.Hub, "/first", RoundRobin)
		require.NoError(t, err)
		require.NoError(t, r.Tell([]byte("x")))
		synctest.Wait()
		a.SetMembers(nil)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		assert.NoError(t, a.Close(ctx))
	})
}

// A node that ends in order handles what it was sent. Handlers that send on to
// other nodes do so until the last of them is done.
func TestHandlersSendOnWhileTheirNodeEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b", "c")
		a, b := n.node("a"), n.node("b")
		b.SetMembers(membersOf("c"))
		next := newRouter(t, b, RoundRobin)
		_, err := b.Register("/first", func(_ context.Context, payload []byte) ([]byte, error) {
			time.Sleep(time.Second)
			return nil, next.Tell(job{string(payload)})
		}, RouteeOptions{})
		require.NoError(t, err)
		a.SetMembers(membersOf("b"))
		r, err := Open(a.Hub, "/first", RoundRobin)
		require.NoError(t, err)
		for _, name := range []string{"1", "2", "3"} {
			require.NoError(t, r.Tell([]byte(name)))
		}
		synctest.Wait()
		require.NoError(t, b.Close(t.Context()))
		synctest.Wait()
		assert.Equal(t, []string{"1", "2", "3"}, n.node("c").jobs)
	})
}

// If the end of the node stops a handler that sends on, its message is still cut short:
// a Tell is a dead letter, and the asker of an Ask hears that the outcome is unknown.
func TestHandlersThatSendOnAreCutShort(t *testing.T) {
	for name, ask := range map[string]bool{"ask": true, "tell": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := open(t, "a", "b", "c")
				a, b := n.node("a"), n.node("b")
				b.SetMembers(membersOf("c"))
				next := newRouter(t, b, RoundRobin)
				_, err := b.Register("/first", func(ctx context.Context, _ []byte) ([]byte, error) {
					if ask {
						_, err := next.Ask(ctx, job{"sleep"})
						return nil, err
					}
					time.Sleep(2 * time.Second)
					return nil, next.Tell(job{"x"})
				}, RouteeOptions{Workers: 2})
				require.NoError(t, err)
				a.SetMembers(membersOf("b"))
				r, err := Open(a.Hub, "/first", RoundRobin)
				require.NoError(t, err)
				require.NoError(t, r.Tell([]byte("x")))
				failed := make(chan error, 1)
				go func() { _, err := r.Ask(t.Context(), []byte("x")); failed <- err }()
				synctest.Wait()
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				require.ErrorContains(t, b.Close(ctx), "still busy")
				require.NoError(t, b.Close(t.Context()))
				synctest.Wait()
				if len(n.node("c").jobs) < 2 { // not sent on
					assert.Len(t, b.dead, 1)
				}
				if err := <-failed; ask {
					assert.ErrorIs(t, err, ErrGone)
				}
			})
		})
	}
}

// If the first node surely has not got an ask, the ask goes to another one and waits for its
// answer. When the cluster gives up the first node meanwhile, that no longer ends the ask.
func TestAskThatIsTriedElsewhereWhileItsFirstNodeGoes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b", "c")
		a := n.node("a")
		a.SetMembers(membersOf("b", "c"))
		r := newRouter(t, a, RoundRobin)
		a.cfg.Sender = senderFunc(func(to sharding.Member, head, payload []byte) error {
			if to.Node == "b" {
				a.SetMembers(membersOf("c"))
				a.Gone(to)
				return errors.New("it cannot be reached")
			}
			return gate{n, a.cfg.Self}.Send(to, head, payload)
		})
		got, err := r.Ask(t.Context(), job{"x"})
		require.NoError(t, err)
		assert.Equal(t, result{"c", "x"}, got)
	})
}

// AskAll sends nothing if its context has already ended, and neither does Ask.
func TestBroadcastAfterItsTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b")
		r := newRouter(t, n.node("a"), Broadcast)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		_, _ = r.AskAll(ctx, job{"x"})
		synctest.Wait()
		assert.Empty(t, n.node("b").jobs)
	})
}

// A node whose time is up says how many messages it gives up. If the handler of a
// Tell heeds the end, the Tell is a dead letter.
func TestTellsThatAnEndCutsShort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a")
		a := n.node("a")
		_, err := a.Register("/slow", func(ctx context.Context, _ []byte) ([]byte, error) {
			select {
			case <-time.After(time.Second):
				return nil, nil
			case <-ctx.Done():
				return nil, fmt.Errorf("the service: %w", ctx.Err())
			}
		}, RouteeOptions{Workers: 2})
		require.NoError(t, err)
		r, err := Open(a.Hub, "/slow", RoundRobin)
		require.NoError(t, err)
		for range 10 {
			require.NoError(t, r.Tell([]byte("x")))
		}
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), 1500*time.Millisecond)
		defer cancel()
		assert.ErrorContains(t, a.Close(ctx), "still busy: context deadline exceeded; messages left under /slow: 8")
		require.NoError(t, a.Close(t.Context()))
		assert.Len(t, a.dead, 8)
	})
}

// After the end nothing is at work. If the time of a Close is up before it begins, it says so too.
func TestCloseOnceMore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := open(t, "a").node("a")
		require.NoError(t, a.Close(t.Context()))
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		for range 100 { // it is by chance
			require.NoError(t, a.Close(ctx))
		}
	})
}

// WaitForRoutees waits for routees that are there and can work, and not for nodes.
// Afterwards a router that needs no depths shows none.
func TestWaitForRouteesThatAreMissing(t *testing.T) {
	for _, strategy := range []Strategy{RoundRobin, SmallestMailbox} {
		synctest.Test(t, func(t *testing.T) {
			n := open(t, "a", "b", "c")
			r, err := New[job, result](n.node("a").Hub, "/late", strategy)
			require.NoError(t, err)
			n.node("b").work(t, "/late")
			require.NoError(t, r.WaitForRoutees(t.Context(), 1))
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			assert.ErrorContains(t, r.WaitForRoutees(ctx, 2), "router /late has 1 of 2 routees, and none on a, c")

			began := time.Now()
			time.AfterFunc(time.Second, func() { n.node("c").work(t, "/late") })
			require.NoError(t, r.WaitForRoutees(t.Context(), 2))
			assert.Less(t, time.Since(began), time.Second+DefaultMailboxDepthRefresh+2*tickEvery)
			time.Sleep(2 * time.Second)
			for _, s := range r.Stats() {
				assert.Equal(t, strategy == SmallestMailbox && s.Node != "a", s.Depth >= 0, "%s: %+v", strategy, s)
			}
		})
	}
}

// WaitForRoutees asks for routees at a pace of its own. So it is no slower for a
// router that seldom asks for depths.
func TestWaitForRouteesOfARouterThatSeldomAsks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b")
		r, err := New[job, result](n.node("a").Hub, "/late", SmallestMailbox,
			MailboxDepthRefresh(time.Minute),
			MailboxDepthStaleAfter(time.Hour))
		require.NoError(t, err)
		began := time.Now()
		time.AfterFunc(time.Second, func() { n.node("b").work(t, "/late") })
		require.NoError(t, r.WaitForRoutees(t.Context(), 1))
		assert.Less(t, time.Since(began), 10*time.Second)
	})
}

// If a handler sends on to a busy node, that does not make its own node busy: the
// handler has begun, and its node can work.
func TestHandlerThatSendsOnToABusyNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b", "c")
		a, b := n.node("a"), n.node("b")
		b.SetMembers(membersOf("c"))
		next := newRouter(t, b, RoundRobin)
		begun := 0
		_, err := b.Register("/first", func(ctx context.Context, _ []byte) ([]byte, error) {
			begun++ // an order is noted, say
			_, err := next.Ask(ctx, job{"away"})
			return nil, err
		}, RouteeOptions{})
		require.NoError(t, err)
		a.SetMembers(membersOf("b"))
		r, err := Open(a.Hub, "/first", SmallestMailbox)
		require.NoError(t, err)
		_, err = r.Ask(t.Context(), []byte("x"))
		assert.Equal(t, 1, begun)
		assert.NotErrorIs(t, err, ErrBusy, "with that the message was surely not begun")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		assert.NoError(t, r.WaitForRoutees(ctx, 1), "b can work")
	})
}

// An answer that cannot be read belongs to a message that was handled.
// ErrBadMessage would say that it was not begun.
func TestAnswerThatCannotBeRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := open(t, "a").node("a")
		handled := 0
		mute := func(context.Context, []byte) ([]byte, error) { handled++; return nil, nil }
		_, err := a.Register("/mute", mute, RouteeOptions{})
		require.NoError(t, err)
		r, err := New[job, result](a.Hub, "/mute", RoundRobin)
		require.NoError(t, err)
		_, err = r.Ask(t.Context(), job{"x"})
		assert.Equal(t, 1, handled)
		assert.ErrorContains(t, err, "the message was handled")
		assert.NotErrorIs(t, err, sharding.ErrBadMessage)
	})
}

// Every broadcast names the nodes that miss it, and not only the one that finds the
// connection broken: all nodes have to know.
func TestBroadcastsThatABrokenNodeMisses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b", "c")
		a := n.node("a")
		r := newRouter(t, a, Broadcast)
		n.set(n.cut, true, "b")
		for range 2 {
			require.NoError(t, r.Tell(job{"x"}))
		}
		if assert.Len(t, a.dead, 2) {
			assert.Contains(t, a.dead[1].Reason, "node b")
		}
		answers, err := r.AskAll(t.Context(), job{"x"})
		require.NoError(t, err)
		if assert.Len(t, answers, 3) {
			assert.ErrorIs(t, answers[1].Err, ErrNoRoutees)
		}
	})
}

// The router uses a node again once it answers, even if its answers take longer
// than the time between two probes, for example behind a long queue.
func TestBrokenConnectionWithSlowAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b")
		a := n.node("a")
		r := newRouter(t, a, RoundRobin)
		n.mu.Lock()
		n.lag = 3 * retryEvery / 4 // there, and back
		n.mu.Unlock()
		a.PeerDown(membersOf("b")[0].Member)
		time.Sleep(10 * time.Second)
		synctest.Wait()
		assert.Equal(t, []sharding.NodeID{"a", "b"}, r.Routees())
	})
}

// Routees can send on while their node ends, even if they wait for other routees
// first. If there are some, the end is no reason to lose the message.
func TestHandlersThatWaitForRouteesSendOnWhileTheirNodeEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b", "c")
		b := n.node("b")
		b.SetMembers(membersOf("c"))
		next := newRouter(t, b, RoundRobin)
		_, err := b.Register("/first", func(ctx context.Context, payload []byte) ([]byte, error) {
			time.Sleep(time.Second)
			if err := next.WaitForRoutees(ctx, 1); err != nil {
				return nil, err
			}
			return nil, next.Tell(job{string(payload)})
		}, RouteeOptions{})
		require.NoError(t, err)
		n.node("a").SetMembers(membersOf("b"))
		r, err := Open(n.node("a").Hub, "/first", RoundRobin)
		require.NoError(t, err)
		for _, name := range []string{"1", "2"} {
			require.NoError(t, r.Tell([]byte(name)))
		}
		synctest.Wait()
		require.NoError(t, b.Close(t.Context()))
		synctest.Wait()
		assert.Equal(t, []string{"1", "2"}, n.node("c").jobs)
	})
}

// An Ask that gets ErrBusy is no dead letter, because its asker knows of it. It
// does not matter whether the asker's node or the mailbox had no room.
func TestAsksThatFindNoRoomAreNoDeadLetters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b")
		a := n.node("a")
		a.SetMembers(membersOf("b"))
		r := newRouter(t, a, RoundRobin)
		n.set(n.full, true, "b")
		_, err := r.Ask(t.Context(), job{"x"})
		require.ErrorIs(t, err, ErrBusy)
		assert.Empty(t, a.dead)
	})
}
