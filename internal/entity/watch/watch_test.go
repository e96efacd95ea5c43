package watch

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// fake is a cluster in which all entities have one value. One Hub plays the watching node and every owner.
type fake struct {
	cutOff atomic.Bool
	*Hub
	rpc.Transport // only SelfPeer is called
	client        *rpc.Client
	advanced      chan struct{}

	mu           sync.Mutex
	value        int
	epoch        sharding.Epoch
	subs         map[*func(bool)]bool
	reads, calls int
	err          error  // of reads
	afterRead    func() // runs once, between the entity's turn and its reply
	losePoll     bool   // loses the reply of the next poll
}

func run(t *testing.T, test func(*testing.T, *fake)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fake{advanced: make(chan struct{}), subs: map[*func(bool)]bool{}}
		f.client = &rpc.Client{Self: sharding.Member{Node: "a"}, Transport: f, Local: &rpc.Mux{}}
		f.Hub = New(f, f, f.client.Local)
		defer f.Close()
		test(t, f)
	})
}

func (f *fake) SelfPeer() transport.Peer                       { return transport.Peer{Member: f.client.Self} }
func (f *fake) CheckStored(sharding.TypeName) error            { return nil }
func (f *fake) CutOff() bool                                   { return f.cutOff.Load() }
func (f *fake) KeySeparator(sharding.TypeName) (string, error) { return "", nil }

func (f *fake) NumShards(sharding.TypeName) (uint32, error) { return 1, nil }
func (f *fake) MapAdvances() (<-chan struct{}, func())      { return f.advanced, func() {} }

func (f *fake) locked(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

func (f *fake) Record(sharding.TypeName, sharding.ShardID) (r protocol.ShardRecord) {
	f.locked(func() { r.Owner, r.Epoch = f.client.Self, f.epoch })
	return r
}

func (f *fake) Query(ctx context.Context, to sharding.Member, method string, request, reply any) error {
	err := f.client.Query(ctx, to, method, request, reply)
	f.locked(func() {
		if f.calls++; f.losePoll && method == callPoll {
			f.losePoll, *reply.(*notices), err = false, notices{}, errors.New("the connection was lost")
		}
	})
	return err
}

func (f *fake) Subscribe(_ sharding.TypeName, _ string, notify func(bool)) (func(), error) {
	f.locked(func() { f.subs[&notify] = true })
	return func() { f.locked(func() { delete(f.subs, &notify) }) }, nil
}

func (f *fake) Ask(context.Context, sharding.TypeName, string, []byte, protocol.Command) (reply []byte, err error) {
	var after func()
	f.locked(func() {
		f.reads++
		reply, err = fmt.Appendf([]byte{byte(sharding.FormatJSON)}, "[\r\n%d\n]", f.value), f.err
		after, f.afterRead = f.afterRead, nil
	})
	if after != nil {
		after()
	}
	return reply, err
}

func (f *fake) set(value int) {
	f.locked(func() {
		f.value = value
		for notify := range f.subs {
			(*notify)(false)
		}
	})
}

// forget drops the owner's subscriptions, and says so only if tell is set.
func (f *fake) forget(tell bool) {
	f.locked(func() {
		for notify := range f.subs {
			if delete(f.subs, notify); tell {
				(*notify)(true)
			}
		}
	})
}

func (f *fake) watch(t *testing.T, id, command string) (<-chan *Answer, func()) {
	answers, stop, err := f.WatchEntity("t", id, []byte(command))
	require.NoError(t, err)
	return answers, stop
}

// latest returns what a watcher has once nothing more happens. No time passes, so a poll would not be seen.
func latest(answers <-chan *Answer) string {
	synctest.Wait()
	select {
	case a := <-answers:
		if a.Err != nil {
			return a.Err.Error()
		}
		return string(a.Reply)
	default:
		return "nothing"
	}
}

func pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func TestWatchersShareReadsAndSkip(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		fast, stopFast := f.watch(t, "x", `{"get":1}`)
		slow, stopSlow := f.watch(t, "x", `{ "get": 1 }`)
		require.Equal(t, "[0]", latest(fast))
		f.locked(func() { f.reads = 0 })
		for i := 1; i <= 3; i++ {
			f.set(i)
			require.Equal(t, fmt.Sprintf("[%d]", i), latest(fast))
		}
		assert.Equal(t, "[3]", latest(slow))
		f.locked(func() { assert.Equal(t, 3, f.reads) })

		f.set(3)
		assert.Equal(t, "nothing", latest(fast))
		f.locked(func() { f.reads, f.calls = 0, 0 })
		pass(10 * pollWait)
		f.locked(func() { assert.Zero(t, f.reads) })
		f.locked(func() { assert.Equal(t, 10, f.calls) })

		stopFast()
		stopSlow()
		pass(pollWait)
		f.locked(func() { assert.Empty(t, f.subs) })
		assert.Empty(t, f.feeds)
		assert.Empty(t, f.links)
	})
}

func TestNoChangeIsMissed(t *testing.T) {
	for name, disturb := range map[string]func(*fake){
		"the shard restarts":     func(f *fake) { f.forget(true) },
		"a notification is lost": func(f *fake) { f.locked(func() { f.losePoll = true }) },
		"the owner has lost touch": func(f *fake) {
			f.forget(false)
			f.locked(func() { f.epoch++ })
			f.advanced <- struct{}{}
		},
		"the session has expired": func(f *fake) {
			f.owner.mu.Lock()
			defer f.owner.mu.Unlock()
			f.owner.end("a")
		},
		"nothing else": func(*fake) {},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, f *fake) {
				f.afterRead = func() { disturb(f); f.set(1); <-time.After(time.Nanosecond) }
				answers, _ := f.watch(t, "x", "0")
				pass(time.Nanosecond)
				require.Equal(t, "[1]", latest(answers), "during a read")
				disturb(f)
				f.set(2)
				require.Equal(t, "[2]", latest(answers), "while idle")
				f.set(3)
				require.Equal(t, "[3]", latest(answers), "afterwards")
			})
		})
	}
}

// A client that reconnects may have seen more than the read that is under way.
func TestNewWatcherGetsNoEarlierRead(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		first, second := make(chan struct{}), make(chan struct{})
		f.afterRead = func() { <-first }
		old, _ := f.watch(t, "x", "0")
		synctest.Wait()
		f.locked(func() { f.value, f.afterRead = 1, func() { <-second } })
		joined, _ := f.watch(t, "x", "0")
		close(first)
		assert.Equal(t, "[0]", latest(old))
		assert.Equal(t, "nothing", latest(joined))
		close(second)
		assert.Equal(t, "[1]", latest(joined))
	})
}

func TestErrors(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		answers, _ := f.watch(t, "x", "0")
		require.Equal(t, "[0]", latest(answers))
		f.locked(func() { f.err, f.reads = sharding.ErrUnavailable, 0 })
		f.set(1)
		late, _ := f.watch(t, "x", "0")
		assert.Equal(t, sharding.ErrUnavailable.Error(), latest(late), "it has had no answer")

		pass(time.Minute)
		assert.Equal(t, "nothing", latest(answers))
		f.locked(func() {
			assert.InDelta(t, 50, f.reads, 25, "backoff")
			f.err = nil
		})
		pass(maxBackoff)
		assert.Equal(t, "[1]", latest(answers))

		f.locked(func() { f.err = sharding.ErrBadMessage })
		f.set(2)
		assert.Equal(t, sharding.ErrBadMessage.Error(), latest(answers))
		assert.Empty(t, f.feeds)
	})
}

func TestManyWatchesShareASession(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		var all []<-chan *Answer
		for i := range 2*maxBatch + 1 {
			answers, _ := f.watch(t, fmt.Sprint(i, "\xff"), "0")
			all = append(all, answers)
		}
		synctest.Wait()
		f.forget(true)
		f.set(1)
		for _, answers := range all {
			require.Equal(t, "[1]", latest(answers))
		}
		f.locked(func() { f.calls = 0 })
		pass(pollWait)
		f.locked(func() { assert.Equal(t, 1, f.calls) })
	})
}

func TestSessionOfADeadNodeExpires(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		body, err := cbor.Marshal(update{Session: 1, Open: true, Add: []target{{1, "t", []byte("x")}}})
		require.NoError(t, err)
		_, err = f.client.Call(t.Context(), f.client.Self, callUpdate, body)
		require.NoError(t, err)
		f.locked(func() { assert.Len(t, f.subs, 1) })
		pass(sessionTTL)
		f.locked(func() { assert.Empty(t, f.subs) })
	})
}

func TestFailedReadIsRetriedAndRefusedReadIsNot(t *testing.T) {
	for code, want := range map[string]string{"": "[0]", "closed": "nothing"} {
		run(t, func(t *testing.T, f *fake) {
			f.err = &sharding.EntityError{Code: code, Text: "why"}
			answers, _ := f.watch(t, "x", "0")
			require.NotNil(t, (<-answers).Refusal)
			pass(time.Second)
			require.Equal(t, "nothing", latest(answers), "the same failure is sent once")
			f.locked(func() { f.err = nil })
			pass(maxBackoff)
			assert.Equal(t, want, latest(answers))
		})
	}
}

func TestWatchEndsOnANodeThatIsCutOff(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		answers, stop := f.watch(t, "a", `{"get":true}`)
		defer stop()
		require.NoError(t, (<-answers).Err)
		f.cutOff.Store(true)
		f.locked(func() { f.err = sharding.ErrUnavailable })
		f.set(1)
		require.ErrorIs(t, (<-answers).Err, sharding.ErrUnavailable)
	})
}
