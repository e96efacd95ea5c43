package router

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
)

// echo registers a routee on b, and returns a function that asks it from another
// node. The answer, or the error, comes through the channel.
func (n *network) echo(t *testing.T) func(from, payload string, timeout time.Duration) <-chan string {
	same := func(_ context.Context, payload []byte) ([]byte, error) { return payload, nil }
	_, err := n.node("b").Register("/echo", same, RouteeOptions{})
	require.NoError(t, err)
	return func(from, payload string, timeout time.Duration) <-chan string {
		a := n.node(from)
		a.SetMembers(membersOf("b"))
		r, err := Open(a.Hub, "/echo", RoundRobin)
		require.NoError(t, err)
		got := make(chan string, 1)
		go func() {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			reply, err := r.Ask(ctx, []byte(payload))
			if err != nil {
				reply = []byte(err.Error())
			}
			got <- string(reply)
		}()
		synctest.Wait()
		return got
	}
}

// If a reply cannot be sent, the node sends it again once it can, in order, and
// serves others meanwhile. So the asker does not wait in vain for work that is done.
func TestRepliesThatCannotBeSent(t *testing.T) {
	for name, refused := range map[string]error{"full": ErrBusy, "broken": errors.New("it cannot be reached")} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := open(t, "a", "b", "c")
				b, ask := n.node("b"), n.echo(t)
				var away atomic.Bool
				var order []byte
				b.cfg.Sender = breaking{func(to sharding.Member, head, payload []byte) error {
					if to.Node == "a" && away.Load() {
						return refused
					}
					order = append(order, slices.Concat(head, payload)[len(head)+len(payload)-1])
					return gate{n, b.cfg.Self}.Send(to, head, payload)
				}}
				away.Store(true)
				began := time.Now()
				brief := ask("a", "0", time.Second)
				var all []<-chan string
				for _, payload := range []string{"1", "2", "3"} {
					all = append(all, ask("a", payload, 10*time.Second))
				}
				assert.Equal(t, "x", <-ask("c", "x", time.Second))
				assert.Zero(t, time.Since(began))
				assert.Contains(t, <-brief, "no answer of node b")
				time.Sleep(time.Second)
				away.Store(false)
				all = append(all, ask("a", "4", 10*time.Second)) // not before the others
				for i, got := range all {
					assert.Equal(t, string(rune('1'+i)), <-got)
				}
				assert.Less(t, time.Since(began), 2*time.Second+2*tickEvery)
				assert.Equal(t, "x1234", string(order), "0 is not sent: nobody waits for it")
			})
		})
	}
}

// Replies that wait are bounded. Those to one asker leave room for others, and the
// node gives them up when the asker is gone.
func TestRepliesThatWaitAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b", "c", "d")
		b, ask := n.node("b"), n.echo(t)
		n.set(n.full, true, "a", "c", "d")
		for size, to := range map[int]sharding.Member{0: membersOf("d")[0].Member, 1 << 20: membersOf("a")[0].Member} {
			kept := 0
			for b.replies.send(to, nil, make([]byte, size), time.Time{}) == nil {
				kept++
			}
			assert.Equal(t, mostLate/4/(size+1<<10), kept)
			if size == 0 {
				b.Gone(to)
				time.Sleep(tickEvery)
				synctest.Wait()
				assert.Nil(t, b.replies.of[to])
			}
		}
		got := ask("c", "x", time.Second)
		n.set(n.full, false, "c")
		assert.Equal(t, "x", <-got)
		time.Sleep(DefaultAskTimeout + time.Second)
		synctest.Wait()
		assert.Zero(t, b.replies.size)
		assert.False(t, b.replies.some.Load(), "the goroutine has ended")
	})
}

// A node that ends in order waits for replies that find no room, but not long for an asker that is away.
func TestRepliesThatWaitWhenTheNodeEnds(t *testing.T) {
	for _, back := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			n := open(t, "a", "b")
			ask := n.echo(t)
			n.set(n.full, true, "a")
			got := ask("a", "x", 10*time.Second)
			began := time.Now()
			if back {
				time.AfterFunc(lastWait/2, func() { n.set(n.full, false, "a") })
			}
			require.NoError(t, n.node("b").Close(t.Context()))
			if back {
				assert.Equal(t, "x", <-got)
			}
			assert.LessOrEqual(t, time.Since(began), lastWait)
		})
	}
}

// Replies that nobody waits for any more leave their room to others, even if one before them still waits.
func TestExpiredRepliesLeaveRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b")
		b, to := n.node("b"), membersOf("a")[0].Member
		n.set(n.full, true, "a")
		require.NoError(t, b.replies.send(to, nil, nil, time.Now().Add(time.Minute)))
		for b.replies.send(to, nil, make([]byte, 1<<20), time.Now().Add(time.Second)) == nil {
		}
		time.Sleep(2 * time.Second)
		synctest.Wait()
		assert.NoError(t, b.replies.send(to, nil, make([]byte, 1<<20), time.Now().Add(time.Minute)))
	})
}

// A reply does not wait for ever for an asker that was given up before the work was
// done, however much time the asker had.
func TestReplyToAnAskerThatIsGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b")
		b := n.node("b")
		n.node("a").SetMembers(membersOf("b"))
		r := newRouter(t, n.node("a"), RoundRobin)
		b.cfg.Sender = senderFunc(func(sharding.Member, []byte, []byte) error { return errors.New("no such node") })
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		go r.Ask(ctx, job{"sleep"}) // a minute
		synctest.Wait()
		b.SetMembers(membersOf("b"))
		b.Gone(membersOf("a")[0].Member)
		time.Sleep(2 * time.Minute)
		synctest.Wait()
		assert.Zero(t, b.replies.size)
	})
}

// An asker may be given up during a partition, and come back under the same incarnation.
// It gets its answers as any other, even if the connection to it has yet to be made.
func TestReplyToAnAskerThatIsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b")
		b, ask := n.node("b"), n.echo(t)
		b.cfg.Sender = connecting{gate{n, b.cfg.Self}, new(atomic.Bool)}
		b.SetMembers(membersOf("b"))
		b.Gone(membersOf("a")[0].Member)
		b.SetMembers(membersOf("a", "b"))
		assert.Equal(t, "x", <-ask("a", "x", 10*time.Second))
	})
}

// The first answer to a node makes the connection, and goes out as soon as that stands.
func TestFirstAnswerToANode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b")
		b, ask := n.node("b"), n.echo(t)
		var stands atomic.Bool
		b.cfg.Sender = senderFunc(func(to sharding.Member, head, payload []byte) error {
			if stands.Load() {
				return gate{n, b.cfg.Self}.Send(to, head, payload)
			}
			time.AfterFunc(time.Millisecond, func() { stands.Store(true); b.PeerUp(to) })
			return errors.New("the connection is being made")
		})
		began := time.Now()
		assert.Equal(t, "x", <-ask("a", "x", time.Second))
		assert.Equal(t, time.Millisecond, time.Since(began))
	})
}

// When the time for handlers is up, a node still has some for answers. Those that
// find no room at first go out while the second Close waits.
func TestRepliesThatWaitWhenAnEndIsCutShort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b")
		b, ask := n.node("b"), n.echo(t)
		_, err := b.Register("/slow", func(ctx context.Context, _ []byte) ([]byte, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}, RouteeOptions{})
		require.NoError(t, err)
		n.set(n.full, true, "a")
		done := ask("a", "x", 10*time.Second)
		r, err := Open(n.node("a").Hub, "/slow", RoundRobin)
		require.NoError(t, err)
		cut := make(chan error, 1)
		go func() { _, err := r.Ask(t.Context(), []byte("x")); cut <- err }()
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		began := time.Now()
		require.ErrorContains(t, b.Close(ctx), "still busy")
		time.AfterFunc(lastWait/2, func() { n.set(n.full, false, "a") })
		require.NoError(t, b.Close(t.Context()))
		assert.Equal(t, "x", <-done)
		assert.ErrorIs(t, <-cut, ErrGone)
		assert.LessOrEqual(t, time.Since(began), time.Second+lastWait)
	})
}

// An asker that was given up and asks again gets its answer, whether or not this
// node knows by then that it is a member again.
func TestReplyToAnAskerThatIsBackBeforeItIsAMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b")
		b, ask := n.node("b"), n.echo(t)
		b.cfg.Sender = connecting{gate{n, b.cfg.Self}, new(atomic.Bool)}
		b.SetMembers(membersOf("b"))
		b.Gone(membersOf("a")[0].Member)
		assert.Equal(t, "x", <-ask("a", "x", 10*time.Second))
	})
}
