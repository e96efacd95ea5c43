package router

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A router on any node spreads messages over the nodes, itself included, the same way.
func TestMessagesReachRoutees(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b", "c")
		for _, from := range []string{"a", "b"} {
			r := newRouter(t, n.node(from), RoundRobin)
			for _, by := range []string{"a", "b", "c", "a"} {
				got, err := r.Ask(t.Context(), job{"x"})
				require.NoError(t, err)
				assert.Equal(t, result{by, "x"}, got)
			}
			require.NoError(t, r.Tell(job{"told"}))
			synctest.Wait()
			assert.Equal(t, "told", n.node("b").jobs[len(n.node("b").jobs)-1])
		}
		for _, name := range []string{"a", "b", "c"} {
			assert.Empty(t, n.node(name).dead)
		}
		r := newRouter(t, n.node("a"), RoundRobin)
		_, err := r.Ask(t.Context(), job{"fail"})
		var failed *RouteeError
		require.ErrorAs(t, err, &failed)
		assert.Equal(t, RouteeError{"a", "it is broken"}, *failed)
		_, err = r.Ask(t.Context(), job{"panic"})
		assert.ErrorContains(t, err, "panicked: no")
		_, err = r.Router.Ask(t.Context(), []byte("?"))
		assert.ErrorIs(t, err, sharding.ErrBadMessage)
		reply, err := r.Router.Ask(t.Context(), []byte("\x01{\"Name\":\"json\"}"))
		require.NoError(t, err)
		assert.Equal(t, "\x01{\"By\":\"a\",\"Name\":\"json\"}", string(reply), "who asks in JSON is answered in it")
	})
}

// A router uses only nodes that have its role. It needs no restart when nodes join or leave.
func TestRolesAndChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b", "c")
		a := n.node("a")
		r := newRouter(t, a, RoundRobin, Role("gpu"))
		_, err := r.Ask(t.Context(), job{"x"})
		assert.ErrorIs(t, err, ErrNoRoutees)
		members := membersOf("a", "b", "c")
		members[1].Roles, members[2].Roles = []string{"gpu"}, []string{"cpu", "gpu"}
		waited := make(chan error, 1)
		go func() { waited <- r.WaitForRoutees(t.Context(), 2) }()
		synctest.Wait()
		assert.Empty(t, waited)
		a.SetMembers(members)
		require.NoError(t, <-waited)
		assert.Equal(t, []sharding.NodeID{"b", "c"}, r.Routees())
		a.SetMembers(members[:2])
		assert.Equal(t, []sharding.NodeID{"b"}, r.Routees())
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err = r.WaitForRoutees(ctx, 2)
		assert.ErrorIs(t, err, context.DeadlineExceeded)
		assert.ErrorContains(t, err, "has 1 of 2 routees")
	})
}

// With an empty set the message becomes a dead letter, and an Ask fails at once. Nothing is buffered.
func TestNobodyThere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a")
		a := n.node("a")
		a.SetMembers(nil)
		for _, s := range []Strategy{RoundRobin, Random, ConsistentHashing, SmallestMailbox, Broadcast} {
			a.dead = nil
			r := newRouter(t, a, s, ExtractKey(func(j job) string { return j.Name }))
			began := time.Now()
			assert.ErrorIs(t, r.Tell(job{"x"}), ErrNoRoutees)
			if s == Broadcast {
				_, err := r.AskAll(t.Context(), job{"x"})
				assert.ErrorIs(t, err, ErrNoRoutees)
			} else {
				_, err := r.Ask(t.Context(), job{"x"})
				assert.ErrorIs(t, err, ErrNoRoutees)
			}
			assert.Zero(t, time.Since(began))
			if assert.Len(t, a.dead, 2, s) {
				assert.Equal(t, path, a.dead[0].Path)
				assert.Equal(t, []bool{false, true}, []bool{a.dead[0].Ask, a.dead[1].Ask})
				assert.Contains(t, a.dead[0].Reason, "no routees")
			}
		}
		a.SetMembers(membersOf("a"))
		synctest.Wait()
		assert.Empty(t, a.jobs, "nothing was kept for later")
	})
}

// If the chosen node has no routee under the path, the message is a dead letter
// there, and an Ask gets ErrNoRoutee with the node and the path.
func TestPathThatIsMissing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b")
		r, err := New[job, result](n.node("a").Hub, "/user/other", RoundRobin)
		require.NoError(t, err)
		n.node("a").work(t, "/user/other")
		_, err = r.Ask(t.Context(), job{"x"})
		require.NoError(t, err)
		_, err = r.Ask(t.Context(), job{"x"})
		assert.ErrorIs(t, err, ErrNoRoutee)
		var missing *NoRouteeError
		require.ErrorAs(t, err, &missing)
		assert.Equal(t, NoRouteeError{"b", "/user/other"}, *missing)
		require.NoError(t, r.Tell(job{"x"}))
		require.NoError(t, r.Tell(job{"lost"}))
		synctest.Wait()
		assert.Empty(t, n.node("a").dead)
		require.Len(t, n.node("b").dead, 2)
		for i, ask := range []bool{true, false} {
			assert.Equal(t, sharding.NodeID("a"), n.node("b").dead[i].From.Node)
			assert.Equal(t, ask, n.node("b").dead[i].Ask)
		}
	})
}

// A broadcast asks all, is bounded by the context, and says who did not answer.
func TestBroadcast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b", "c")
		r := newRouter(t, n.node("a"), Broadcast)
		require.NoError(t, r.Tell(job{"all"}))
		synctest.Wait()
		for _, name := range []string{"a", "b", "c"} {
			assert.Equal(t, []string{"all"}, n.node(name).jobs)
		}
		n.set(n.mute, true, "b")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		answers, err := r.AskAll(ctx, job{"x"})
		require.NoError(t, err)
		require.Len(t, answers, 3)
		assert.Equal(t, TypedAnswer[result]{Node: "a", Reply: result{"a", "x"}}, answers[0])
		assert.Equal(t, TypedAnswer[result]{Node: "c", Reply: result{"c", "x"}}, answers[2])
		assert.Equal(t, sharding.NodeID("b"), answers[1].Node)
		assert.ErrorIs(t, answers[1].Err, context.DeadlineExceeded)
		_, err = r.Ask(t.Context(), job{"x"})
		assert.ErrorContains(t, err, "AskAll")
	})
}

// The hub refreshes depths in the background. The router skips a silent node, and
// does not take it for idle. While no node has answered it works as round-robin.
func TestSmallestMailbox(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b", "c")
		n.set(n.mute, true, "c")
		r := newRouter(t, n.node("a"), SmallestMailbox)
		counts := func(messages int) map[string]int {
			out := map[string]int{}
			for range messages {
				target := r.table.pick(0)
				target.sent.Add(1)
				out[string(target.member.Node)]++
			}
			return out
		}
		assert.Equal(t, map[string]int{"a": 2, "b": 2, "c": 2}, counts(6), "nobody has answered yet")
		time.Sleep(50 * time.Millisecond)
		assert.Equal(t, map[string]int{"a": 3, "b": 3}, counts(6), "c is silent")
		time.Sleep(250 * time.Millisecond) // the next report: nothing waits
		for range 4 {
			require.NoError(t, n.node("b").deliverSelf(job{"sleep"}))
		}
		time.Sleep(250 * time.Millisecond)
		assert.Equal(t, map[string]int{"a": 4}, counts(4), "four wait at b")
		stats := r.Stats()
		require.Len(t, stats, 3)
		assert.Equal(t, int64(4), stats[1].Depth)
		assert.Less(t, stats[1].Age, 250*time.Millisecond)
		assert.Equal(t, int64(-1), stats[2].Depth)

		// A node that falls silent is skipped once its report is stale, and only then.
		n.set(n.mute, true, "a", "b")
		time.Sleep(900 * time.Millisecond)
		assert.Equal(t, []string{"a"}, keys(counts(1)))
		time.Sleep(300 * time.Millisecond)
		assert.Equal(t, map[string]int{"a": 1, "b": 1, "c": 1}, counts(3), "all reports are stale")
	})
}

// mailbox_depth_stale_after of 0 keeps reports for ever.
func TestReportsThatAreKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b")
		r := newRouter(t, n.node("a"), SmallestMailbox, MailboxDepthStaleAfter(0))
		time.Sleep(50 * time.Millisecond)
		n.set(n.mute, true, "b")
		time.Sleep(time.Hour)
		assert.Equal(t, int64(0), r.Stats()[1].Depth)
		assert.Greater(t, r.Stats()[1].Age, 59*time.Minute)
	})
}

// The agent answers on every node that has routees, from the first routee to the
// last one. The API turns it on and off too.
func TestAgentGoesWithTheRoutees(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b")
		b := n.node("b")
		r := newRouter(t, n.node("a"), SmallestMailbox)
		told := func() bool { time.Sleep(2 * time.Second); return r.Stats()[1].Depth >= 0 }
		assert.True(t, told())
		b.StopAgent()
		assert.False(t, told())
		b.StartAgent()
		assert.True(t, told())
		second := b.work(t, "/user/second")
		third := b.work(t, "/user/third")
		second()
		assert.True(t, told())
		third()
		assert.True(t, told())
		b.routees.find(path).mailbox.close()
		b.routees.set(path, nil)
		again := b.work(t, path)
		again()
		assert.False(t, b.routees.agent.Load(), "the last one has gone")
		assert.False(t, told())
	})
}

// Options are checked at construction.
func TestOptions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := n1(t)
		key := ExtractKey(func(j job) string { return j.Name })
		for text, try := range map[string]func() error{
			"shorter than mailbox_depth_refresh": func() error {
				_, err := New[job, result](a, path, SmallestMailbox, MailboxDepthStaleAfter(100*time.Millisecond))
				return err
			},
			"needs a function that takes the key": func() error {
				_, err := New[job, result](a, path, ConsistentHashing)
				return err
			},
			"router.ExtractPayloadKey for Open": func() error {
				_, err := Open(a, path, ConsistentHashing,
					key)
				return err
			},
			"there is no strategy(9)": func() error { _, err := New[job, result](a, path, 9); return err },
			"there is no strategy(0)": func() error { _, err := Open(a, path, 0); return err },
			"must be above 0": func() error {
				_, err := Open(a, path, RoundRobin, MailboxDepthRefresh(0))
				return err
			},
			"must be 0": func() error {
				_, err := Open(a, path, RoundRobin, MailboxDepthStaleAfter(-1))
				return err
			},
			"a path has 1 to 255 bytes": func() error { _, err := Open(a, "", RoundRobin); return err },
			"is not UTF-8":              func() error { _, err := Open(a, path, RoundRobin, Name("\xff")); return err },
			"takes another message": func() error {
				_, err := New[string, result](a, path, ConsistentHashing, key)
				return err
			},
			"has a routee under /x already": func() error {
				_, err := a.Register("/x", Handler(func(context.Context, job) (job, error) { return job{}, nil }),
					RouteeOptions{})
				require.NoError(t, err)
				_, err = a.Register("/x", Handler(func(context.Context, job) (job, error) { return job{}, nil }),
					RouteeOptions{})
				return err
			},
			"needs a handler":          func() error { _, err := a.Register("/y", nil, RouteeOptions{}); return err },
			"no router strategy \"x\"": func() error { _, err := ParseStrategy("x"); return err },
		} {
			assert.ErrorContains(t, try(), text)
		}
		_, err := New[job, result](a, path, ConsistentHashing, key, MailboxDepthStaleAfter(0))
		assert.NoError(t, err)
		for s := RoundRobin; s <= Broadcast; s++ {
			parsed, err := ParseStrategy(s.String())
			assert.NoError(t, err)
			assert.Equal(t, s, parsed)
		}
	})
}

// The router passes over a node that cannot be reached, because the message surely
// has not come to it. It uses the node again once it can be reached.
func TestBrokenConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b", "c")
		a := n.node("a")
		r := newRouter(t, a, RoundRobin)
		n.set(n.cut, true, "b")
		for _, by := range []string{"a", "c", "a", "c"} {
			got, err := r.Ask(t.Context(), job{"x"})
			require.NoError(t, err)
			assert.Equal(t, by, got.By)
		}
		assert.Equal(t, []sharding.NodeID{"a", "c"}, r.Routees())
		n.set(n.cut, false, "b")
		n.set(n.mute, true, "b") // a connection is being made, or was: nobody answers
		time.Sleep(5 * time.Second)
		assert.Equal(t, []sharding.NodeID{"a", "c"}, r.Routees())
		n.set(n.mute, false, "b")
		time.Sleep(2 * time.Second)
		synctest.Wait()
		assert.Equal(t, []sharding.NodeID{"a", "b", "c"}, r.Routees())
		a.PeerDown(membersOf("c")[0].Member)
		assert.Equal(t, []sharding.NodeID{"a", "b"}, r.Routees())
		a.PeerUp(membersOf("c")[0].Member)
		assert.Len(t, r.Routees(), 3)

		// No room is another thing: the node is there.
		a.SetMembers(membersOf("b", "c"))
		n.set(n.full, true, "b", "c")
		assert.ErrorIs(t, r.Tell(job{"x"}), ErrBusy)
		assert.Len(t, r.Routees(), 2)
		assert.Len(t, a.dead, 1)
	})
}

// If the cluster gives a node up, its askers need not wait until their time is
// over. Those who have asked another node wait on.
func TestAskOfANodeThatIsGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b", "c")
		r := newRouter(t, n.node("a"), RoundRobin)
		n.set(n.mute, true, "b", "c")
		_, err := r.Ask(t.Context(), job{"x"})
		require.NoError(t, err)
		errs := map[string]chan error{"b": make(chan error, 1), "c": make(chan error, 1)}
		for _, name := range []string{"b", "c"} {
			go func() { _, err := r.Ask(t.Context(), job{"x"}); errs[name] <- err }()
			synctest.Wait()
		}
		all := make(chan []TypedAnswer[result], 1)
		go func() { answers, _ := r.AskAll(t.Context(), job{"x"}); all <- answers }()
		synctest.Wait()
		n.node("a").Gone(membersOf("b")[0].Member)
		err = <-errs["b"]
		assert.ErrorIs(t, err, ErrGone)
		assert.ErrorContains(t, err, "node b")
		began := time.Now()
		assert.ErrorIs(t, <-errs["c"], context.DeadlineExceeded)
		assert.Equal(t, DefaultAskTimeout, time.Since(began))
		answers := <-all
		require.Len(t, answers, 3)
		assert.NoError(t, answers[0].Err)
		assert.ErrorIs(t, answers[1].Err, ErrGone)
		assert.ErrorIs(t, answers[2].Err, context.DeadlineExceeded)
	})
}

// If a routee works until the asker's time is up, it has not answered, and nobody
// knows how far it came. The same holds if its node ends meanwhile.
func TestTimeIsUpWhileItIsHandled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b")
		n.node("a").SetMembers(membersOf("b"))
		r := newRouter(t, n.node("a"), RoundRobin)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := r.Ask(ctx, job{"until"})
		assert.ErrorIs(t, err, context.DeadlineExceeded)
		assert.ErrorContains(t, err, "the outcome is unknown")

		ended := make(chan error, 1)
		go func() { _, err := r.Ask(t.Context(), job{"until"}); ended <- err }()
		synctest.Wait()
		now, cancel := context.WithCancel(t.Context())
		cancel()
		assert.Error(t, n.node("b").Close(now))
		assert.ErrorIs(t, <-ended, ErrGone)
	})
}

// If a routee says that it cannot work, the message surely was not begun. Its
// mailbox is empty, but smallest-mailbox passes it over until it may work again.
func TestRouteeThatCannotWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b")
		a, b := n.node("a"), n.node("b")
		direct := newRouter(t, b, ConsistentHashing, ExtractKey(func(j job) string { return j.Name }))
		b.SetMembers(membersOf("b"))
		_, err := direct.Ask(t.Context(), job{"away"})
		assert.ErrorIs(t, err, ErrBusy)
		assert.EqualError(t, err, "busy: node b: what it needs is away")
		require.NoError(t, direct.Tell(job{"away"}))
		synctest.Wait()
		require.Len(t, b.dead, 1)
		assert.Equal(t, "what it needs is away", b.dead[0].Reason)

		r := newRouter(t, a, SmallestMailbox)
		asked := func() map[string]int {
			out := map[string]int{}
			for range 10 {
				got, err := r.Ask(t.Context(), job{"x"})
				require.NoError(t, err)
				out[got.By]++
			}
			return out
		}
		time.Sleep(time.Second)
		assert.EqualValues(t, -1, r.Stats()[1].Depth, "not known")
		assert.Equal(t, map[string]int{"a": 10}, asked())
		time.Sleep(ailsFor)
		assert.Equal(t, map[string]int{"a": 5, "b": 5}, asked())
		require.NoError(t, direct.Tell(job{"away"}))
		time.Sleep(time.Second)
		_, err = direct.Ask(t.Context(), job{"x"}) // it can again
		require.NoError(t, err)
		time.Sleep(time.Second)
		assert.Equal(t, map[string]int{"a": 5, "b": 5}, asked())
	})
}

// If an answer or an error is too long for a frame, the asker gets an error at
// once, from a routee of this node as from others.
func TestAnswersThatAreTooLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, long := open(t, "a", "b"), bytes.Repeat([]byte{'x'}, protocol.MaxPayload+1)
		for _, node := range []string{"a", "b"} {
			_, err := n.node(node).Register("/long", func(_ context.Context, b []byte) ([]byte, error) {
				switch string(b) {
				case "busy":
					return nil, fmt.Errorf("%w: %s", ErrBusy, long)
				case "error":
					return nil, errors.New(string(long))
				}
				return long, nil
			}, RouteeOptions{})
			require.NoError(t, err)
			n.node("a").SetMembers(membersOf(node))
			r, err := Open(n.node("a").Hub, "/long", RoundRobin)
			require.NoError(t, err)
			began := time.Now()
			_, err = r.Ask(t.Context(), []byte("answer"))
			assert.ErrorContains(t, err, "its answer of 5242881 bytes is above the limit of 5242880")
			_, err = r.Ask(t.Context(), []byte("error"))
			assert.ErrorAs(t, err, new(*RouteeError))
			_, err = r.Ask(t.Context(), []byte("busy"))
			assert.ErrorIs(t, err, ErrBusy)
			assert.Zero(t, time.Since(began))
		}
	})
}

// Stop stops the router, not the routees.
func TestStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a")
		r, other := newRouter(t, n.node("a"), RoundRobin), newRouter(t, n.node("a"), RoundRobin)
		r.Stop()
		r.Stop()
		assert.ErrorIs(t, r.Tell(job{"x"}), ErrStopped)
		_, err := r.Ask(t.Context(), job{"x"})
		assert.ErrorIs(t, err, ErrStopped)
		assert.ErrorIs(t, r.WaitForRoutees(t.Context(), 1), ErrStopped)
		_, err = other.Ask(t.Context(), job{"x"})
		assert.NoError(t, err)

		// The end of the node handles what has come, and ends those that wait.
		require.NoError(t, other.Tell(job{"sleep"}))
		require.NoError(t, other.Tell(job{"last"}))
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		assert.ErrorContains(t, n.node("a").Close(ctx), "still busy")
		require.NoError(t, n.node("a").Close(t.Context()))
		time.Sleep(2 * time.Minute)
		synctest.Wait()
		assert.Equal(t, []string{"x", "sleep", "last"}, n.node("a").jobs)
		assert.ErrorIs(t, other.Tell(job{"x"}), ErrStopped)
		_, err = Open(n.node("a").Hub, path, RoundRobin)
		assert.ErrorIs(t, err, ErrStopped)
	})
}

// The router warns once if a key function gives one key for nearly everything, and names the share.
func TestUselessKeyFunction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b")
		for share, want := range map[int]int{100: 1, 97: 1, 50: 0} {
			n.log.Reset()
			i := 0
			r := newRouter(t, n.node("a"), ConsistentHashing, ExtractKey(func(job) string {
				if i++; i%100 >= share {
					return fmt.Sprint(i)
				}
				return "same"
			}))
			n.set(n.mute, true, "a", "b")
			for range 5000 {
				require.NoError(t, r.Tell(job{}))
			}
			assert.Equal(t, want, strings.Count(n.log.String(), "gives one key"), "%d%%: %s", share, n.log.String())
			if want > 0 {
				assert.Contains(t, n.log.String(), fmt.Sprintf("share=%d%%", share))
			}
		}
	})
}

// Stop ends the wait for routees, which would otherwise last for ever.
func TestStopEndsTheWaitForRoutees(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRouter(t, open(t, "a").node("a"), RoundRobin)
		waited := make(chan error, 1)
		go func() { waited <- r.WaitForRoutees(context.WithoutCancel(t.Context()), 2) }()
		synctest.Wait()
		r.Stop()
		synctest.Wait()
		require.Len(t, waited, 1)
		assert.ErrorIs(t, <-waited, ErrStopped)
	})
}

// An error of Tell says that the message surely was not sent, so that the caller
// may send it again. A broadcast that only some nodes got is therefore no error,
// but a dead letter. The reason why a node got nothing has a name.
func TestBroadcastThatSomeMiss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b", "c")
		a := n.node("a")
		r := newRouter(t, a, Broadcast)
		n.set(n.full, true, "b")
		require.NoError(t, r.Tell(job{"x"}))
		synctest.Wait()
		assert.Equal(t, []string{"x"}, n.node("c").jobs)
		require.Len(t, a.dead, 1)
		assert.Contains(t, a.dead[0].Reason, "too many messages are queued for node b")
		n.set(n.cut, true, "c")
		answers, err := r.AskAll(t.Context(), job{"x"})
		require.NoError(t, err)
		assert.NoError(t, answers[0].Err)
		assert.ErrorIs(t, answers[1].Err, ErrBusy)
		assert.ErrorIs(t, answers[2].Err, ErrNoRoutees)
		assert.Equal(t, []sharding.NodeID{"a", "b"}, r.Routees(), "c cannot be reached")

		a.SetMembers(membersOf("b", "c"))
		assert.ErrorIs(t, r.Tell(job{"x"}), ErrBusy, "nobody got it")
		a.SetMembers(membersOf("c"))
		assert.ErrorIs(t, r.Tell(job{"x"}), ErrNoRoutees)

		a.SetMembers(membersOf("a"))
		_, err = r.Router.AskAll(t.Context(), make([]byte, protocol.MaxPayload+1))
		assert.ErrorIs(t, err, sharding.ErrBadMessage)
		assert.Zero(t, r.Stats()[0].Sent)
	})
}

// A router knows the depths of nodes whose answers take longer than a refresh, for
// example behind a slow line or a long queue.
func TestAnswersSlowerThanTheRefresh(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b")
		n.lag = 50 * time.Millisecond
		r := newRouter(t, n.node("a"), SmallestMailbox, MailboxDepthRefresh(20*time.Millisecond))
		for range 3 {
			require.NoError(t, n.node("b").deliverSelf(job{"sleep"}))
		}
		time.Sleep(time.Second)
		for range 20 {
			time.Sleep(100 * time.Millisecond)
			require.Equal(t, int64(3), r.Stats()[1].Depth)
			require.Less(t, r.Stats()[1].Age, 400*time.Millisecond)
		}
	})
}

// loop is a Sender that calls the hub. It handles at once what the node sends to
// itself, and says at once that others cannot be reached.
type loop struct{ hub *Hub }

func (l *loop) Send(to sharding.Member, head, payload []byte) error {
	if to.Node != l.hub.cfg.Self.Node {
		l.hub.PeerDown(to)
		return errors.New("it cannot be reached")
	}
	return l.hub.Handle(to, slices.Concat(head, payload))
}

func (l *loop) SendNow(to sharding.Member, head, payload []byte) error {
	return l.Send(to, head, payload)
}

// A Sender may call the hub.
func TestSenderThatCallsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		members, began := membersOf("a", "b"), time.Now()
		l := &loop{}
		l.hub = NewHub(Config{
			Self:       members[0].Member,
			Sender:     l,
			Now:        func() sharding.Instant { return sharding.Instant(time.Since(began)) + 1 },
			Logger:     slog.New(slog.DiscardHandler),
			DeadLetter: func(DeadLetter) {},
		})
		l.hub.SetMembers(members)
		_, err := l.hub.Register(path, func(_ context.Context, b []byte) ([]byte, error) { return b, nil },
			RouteeOptions{})
		require.NoError(t, err)
		r, err := Open(l.hub, path, SmallestMailbox)
		require.NoError(t, err)
		time.Sleep(5 * time.Second)
		assert.Equal(t, int64(0), r.Stats()[0].Depth)
		reply, err := r.Ask(t.Context(), []byte("x"))
		require.NoError(t, err)
		assert.Equal(t, "x", string(reply))
		require.NoError(t, l.hub.Close(t.Context()))
	})
}

// A payload goes where the message that it encodes goes.
func TestPayloadsHaveTheKeysOfTheirMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		byName := ExtractKey(func(j job) string { return j.Name })
		r := newRouter(t, open(t, "a", "b", "c").node("a"), ConsistentHashing, byName)
		nodes := map[string]bool{}
		for i := range 20 {
			want, err := r.Ask(t.Context(), job{fmt.Sprint(i)})
			require.NoError(t, err)
			reply, err := r.Router.Ask(t.Context(), fmt.Appendf(nil, "\x01{\"Name\":\"%d\"}", i))
			require.NoError(t, err)
			assert.Contains(t, string(reply), want.By)
			nodes[want.By] = true
		}
		assert.Len(t, nodes, 3)
	})
}

// However many routers ask for the depths of a node, each gets them.
func TestDepthsOfManyPaths(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, "a", "b")
		a := n.node("a")
		a.SetMembers(membersOf("b"))
		var last *Router
		for i := range protocol.MaxPaths + 1 {
			path := fmt.Sprint("/many/", i)
			nothing := func(context.Context, []byte) ([]byte, error) { return nil, nil }
			_, err := n.node("b").Register(path, nothing, RouteeOptions{})
			require.NoError(t, err)
			last, err = Open(a.Hub, path, SmallestMailbox)
			require.NoError(t, err)
		}
		time.Sleep(10 * DefaultMailboxDepthRefresh)
		synctest.Wait()
		assert.Zero(t, last.Stats()[0].Depth)
	})
}
