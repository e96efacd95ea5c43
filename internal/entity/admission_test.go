package entity

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/base/admission"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/entity/builtin"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// askWithin is ask with a deadline. A refusal arrives as the reply.
func (s *shop) askWithin(id, command string, m any, timeout time.Duration) chan protocol.Reply {
	s.mu.Lock()
	s.asks++
	n, answer := s.asks, make(chan protocol.Reply, 1)
	s.replies[n] = answer
	s.mu.Unlock()
	s.Deliver(0, s.epoch, &protocol.Deliver{
		Mode: protocol.Ask, Ask: n, Entity: id, Deadline: timeout.Milliseconds(),
		Payload: fmt.Appendf([]byte{byte(sharding.FormatJSON)}, `{%q:%v}`, command, m),
	})
	return answer
}

func (s *shop) replyToRefusals() {
	s.cfg.NotStarted = func(d *protocol.Deliver, why error) {
		r := protocol.Reply{Ask: d.Ask, Status: protocol.StatusUnavailable, Payload: []byte(why.Error())}
		s.cfg.Reply(0, 0, d.Sender, r)
	}
}

// serialService is an adder that runs one turn at a time, in 10 ms.
type serialService struct {
	adder
	busy    chan struct{}
	largest atomic.Int64
}

func (a *serialService) Turns(ctx context.Context, e *contract.Entity) (*contract.Result, error) {
	a.busy <- struct{}{}
	defer func() { <-a.busy }()
	a.largest.Store(max(a.largest.Load(), int64(len(e.Turns))))
	<-time.After(time.Duration(len(e.Turns)) * 10 * time.Millisecond)
	return a.adder.Turns(ctx, e)
}

func serialShop(t *testing.T) (*shop, *serialService) {
	a := &serialService{busy: make(chan struct{}, 1)}
	s := newShopWith(t, builtin.Service(contract.KindHTTP, 0), a, nil, 1, Habits{})
	s.replyToRefusals()
	return s, a
}

// flood asks at a rate for 10 s, and counts the outcomes of the second half.
func (s *shop) flood(rate int, id func(n int) string) (replies, refusals int) {
	var answers []chan protocol.Reply
	for n := range 10 * rate {
		answers = append(answers, s.askWithin(id(n), "plus", 1, 2*time.Second))
		<-time.After(time.Second / time.Duration(rate))
	}
	for _, answer := range answers[5*rate:] {
		if r := <-answer; r.Status == protocol.StatusOK {
			replies++
		} else if string(r.Payload) != admission.ErrExpired.Error() {
			refusals++
		}
	}
	return replies, refusals
}

func TestExpiredAskNeverStarts(t *testing.T) {
	serviceTest(t, func(t *testing.T, s *shop, a *adder) {
		s.replyToRefusals()
		var asks []chan protocol.Reply
		a.during(s, func() {
			for i, timeout := range []time.Duration{time.Second, time.Minute, time.Second, 0} {
				asks = append(asks, s.askWithin("e", "plus", 1<<i, timeout))
			}
			s.pass(2 * time.Second)
		})
		s.want(asks[0], protocol.StatusUnavailable, admission.ErrExpired.Error())
		s.is(asks[1], "2")
		s.want(asks[2], protocol.StatusUnavailable, admission.ErrExpired.Error())
		s.is(asks[3], "10")
		assert.EqualValues(t, 2, s.refusals.expired.Load())
	})
}

func TestServiceAtThreeTimesItsCapacity(t *testing.T) {
	for name, id := range map[string]func(int) string{
		"many entities": strconv.Itoa,
		"one entity":    func(int) string { return "hot" },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, a := serialShop(t)
				replies, refusals := s.flood(300, id)
				assert.InDelta(t, 500, replies, 50)
				assert.InDelta(t, 1000, refusals, 50, "the excess is refused on arrival")
				assert.Less(t, a.largest.Load(), int64(16), "calls are sized by time")
			})
		})
	}
}

func TestHotEntityLosesFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := serialShop(t)
		var cold []chan protocol.Reply
		s.flood(300, func(n int) string {
			if n%10 == 0 {
				cold = append(cold, s.askWithin(strconv.Itoa(n), "plus", 1, 2*time.Second))
			}
			return "hot"
		})
		for _, answer := range cold {
			s.is(answer, "1")
		}
	})
}

func TestStoreLimitsUncommittedRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{Memory: journal.NewMemory()}
		s := newShop(t, d)
		s.replyToRefusals()
		s.is(s.ask("e", "plus", 1, 0), "1")
		d.set(true, nil)
		var asks []chan protocol.Reply
		for i := range 8000 {
			asks = append(asks, s.ask(strconv.Itoa(i), "plus", 1, 0))
		}
		read := s.ask("e", "show", "{}", 0)
		synctest.Wait()
		assert.Less(t, s.shards.get(0).storage.Latest(), journal.Position(4200))
		assert.Positive(t, s.cfg.Pool.StoreLimit().Size)
		s.pass(3 * time.Second)
		s.is(read, "1")
		synctest.Wait() // the read may have overtaken writes that other workers have taken, but not begun
		s.Kill(0, s.epoch)
		for _, ask := range asks {
			s.want(ask, protocol.StatusUnknown, "")
		}
		assert.Zero(t, s.cfg.Pool.StoreLimit().Held)
	})
}

func TestSlowStoreDoesNotLimitAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow, fast := newShop(t, &disk{Memory: journal.NewMemory()}), newShop(t, &disk{Memory: journal.NewMemory()})
		cfg := fast.cfg
		cfg.Pool = slow.cfg.Pool
		fast.Close()
		fast.Runtime = New(cfg)
		fast.begin()
		slow.is(slow.ask("e", "plus", 1, 0), "1")
		slow.disk.set(true, nil)
		for i := range 2000 {
			slow.ask(strconv.Itoa(i), "plus", 1, 0)
		}
		synctest.Wait()
		began := time.Now()
		fast.is(fast.ask("e", "plus", 1, 0), "1")
		assert.Zero(t, time.Since(began))
		slow.Kill(0, slow.epoch)
	})
}

// waitingService is an adder that runs any number of calls at once, each in 2.5 s.
type waitingService struct{ adder }

func (a *waitingService) Turns(ctx context.Context, e *contract.Entity) (*contract.Result, error) {
	<-time.After(2500 * time.Millisecond)
	return a.adder.Turns(ctx, e)
}

func TestServiceWithSlowTurnsRunsManyAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShopWith(t, builtin.Service(contract.KindHTTP, 0), &waitingService{}, nil, 1, Habits{})
		s.replyToRefusals()
		var asks []chan protocol.Reply
		for i := range 400 {
			asks = append(asks, s.askWithin(strconv.Itoa(i), "plus", 1, 30*time.Second))
			s.pass(200 * time.Millisecond)
		}
		failed := 0
		for i, ask := range asks {
			if r := <-ask; i >= 300 && r.Status != protocol.StatusOK {
				failed++
			}
		}
		assert.Zero(t, failed)
	})
}

// sends returns an outcome with Sends to the entity e.
func sends(commands ...string) string {
	for i, c := range commands {
		name, message, _ := strings.Cut(c, " ")
		commands[i] = fmt.Sprintf(`{"type":"t","id":"e","command":%q,"message":%s,"then":"got"}`, name, message)
	}
	return `{"reply":0,"sends":[` + strings.Join(commands, ",") + `]}`
}

// holdEntity keeps the entity e busy while send runs, and returns the calls for Sends that follow.
func holdEntity(s *shop, a *adder, send func()) (calls []string) {
	s.is(s.ask("e", "show", 0, 0), "0")
	a.during(s, func() {
		a.set(func() { a.hold = nil })
		send()
		synctest.Wait()
		a.taken()
	})
	for _, call := range a.taken() {
		if !strings.Contains(call, "got") {
			calls = append(calls, call)
		}
	}
	return calls
}

func TestSendsShareACall(t *testing.T) {
	serviceTest(t, func(t *testing.T, s *shop, a *adder) {
		calls := holdEntity(s, a, func() {
			s.is(s.ask("a", "do", sends("plus 1", "plus 2"), 0), "0")
			synctest.Wait()
			s.is(s.ask("b", "do", sends("plus 4"), 0), "0")
		})
		assert.Equal(t, []string{"plus plus plus"}, calls)
		s.restart()
		s.is(s.ask("e", "show", 0, 0), "7")
		s.is(s.ask("a", "show", 0, 0), "4000")
		s.is(s.ask("b", "show", 0, 0), "7000")
	})
}

func TestSendAndItsRetryShareNoCall(t *testing.T) {
	serviceTest(t, func(t *testing.T, s *shop, a *adder) {
		holdEntity(s, a, func() {
			s.is(s.ask("a", "do", sends("plus 1", "plus 2"), 0), "0")
			synctest.Wait()
			c := s.shards.get(0).cells["e"]
			s.deliver("e", c.mailbox.first.calls[0].payload, protocol.Command{})
		})
		s.is(s.ask("e", "show", 0, 0), "3")
	})
}

func TestFailedSendBlocksItsLaneInASharedCall(t *testing.T) {
	for _, most := range []int{0, 1, 2, 3} { // turns that the service answers in a call
		serviceTest(t, func(t *testing.T, s *shop, a *adder) {
			a.most = most
			holdEntity(s, a, func() {
				s.is(s.ask("a", "do", sends("plus 1", "unknown 0", "plus 2"), 0), "0")
				s.is(s.ask("b", "do", sends("plus 4", "unknown 0"), 0), "0")
				s.is(s.ask("c", "do", sends("plus 8", "plus 16"), 0), "0")
			})
			s.pass(time.Second)
			s.is(s.ask("e", "show", 0, 0), "29")
		})
	}
}

// shedding refuses the first asks of entities as overloaded.
type shedding struct {
	*shop
	refusals atomic.Int32
}

func (s *shedding) AskEntity(ctx context.Context, t sharding.TypeName, id string, payload []byte) ([]byte, error) {
	if s.refusals.Add(-1) >= 0 {
		return nil, sharding.ErrOverloaded
	}
	return s.shop.AskEntity(ctx, t, id, payload)
}

func TestShedSendIsRepeatedWithoutATryOrAWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t, &disk{Memory: journal.NewMemory()})
		system := &shedding{shop: s}
		system.refusals.Store(10)
		s.setSystem(system)
		s.want(s.ask("a", "forward", `"b"`, 0), protocol.StatusOK, "")
		s.pass(9 * time.Second)
		assert.EqualValues(t, 1, s.disk.log.Durable())
		work, _ := s.StuckWork()
		assert.Zero(t, work)
		s.pass(12 * time.Second)
		s.is(s.ask("b", "show", "{}", 0), "7")
	})
}

func TestSizes(t *testing.T) {
	assert.LessOrEqual(t, unsafe.Sizeof(call{}), uintptr(64), "a cache line")
	assert.LessOrEqual(t, unsafe.Sizeof(cell{}), uintptr(160), "a size class of the allocator")
}
