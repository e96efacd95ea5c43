package entity

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/base/queue"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/entity/builtin"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// adder is a service whose state is a number. The command "do" returns its message as the outcome.
type adder struct {
	mu      sync.Mutex
	calls   []string      // the names of each call's turns
	hold    chan struct{} // calls wait until it is closed
	held    int
	down    bool
	most    int // turns that it answers; 0: all
	effects []string
}

func (a *adder) Turns(ctx context.Context, e *contract.Entity) (*contract.Result, error) {
	a.mu.Lock()
	hold, down, most := a.hold, a.down, a.most
	var names []string
	for _, t := range e.Turns {
		names = append(names, t.Name())
	}
	a.calls, a.held = append(a.calls, strings.Join(names, " ")), a.held+1
	a.mu.Unlock()
	defer a.set(func() { a.held-- })
	if hold != nil {
		select {
		case <-hold:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	if down {
		return nil, errors.New("connection refused")
	}
	if e.Turns[0].Name() == "slow" {
		return nil, contract.Slow(errors.New("no answer in time"))
	}
	n, _ := strconv.Atoi(string(e.State))
	r := &contract.Result{Version: 1}
	for _, t := range e.Turns {
		var o contract.Outcome
		switch t.Name() {
		case "plus", "ring":
			add, _ := strconv.Atoi(string(t.Message))
			n += add
			r.State = strconv.AppendInt(nil, int64(n), 10)
			o.Reply = r.State
		case "got":
			var answer struct{ Value int }
			_ = json.Unmarshal(t.Message, &answer)
			n += 1000 * answer.Value
			r.State, o.Reply = strconv.AppendInt(nil, int64(n), 10), []byte("null")
		case "show":
			o.Reply = strconv.AppendInt(nil, int64(n), 10)
		case "echo":
			o.Reply = t.Message
		case "grow":
			r.State, o.Reply = []byte(strconv.Quote(strings.Repeat("x", contract.MaxState))), []byte("null")
		case "do":
			_ = json.Unmarshal(t.Message, &o)
		default:
			o.Bad = new("no such command")
		}
		if r.Turns = append(r.Turns, o); o.Delete || len(r.Turns) == most {
			break
		}
	}
	return r, nil
}

func (a *adder) Effect(ctx context.Context, id, name string, m json.RawMessage, key string) (contract.Answer, error) {
	if _, timed := ctx.Deadline(); timed {
		return contract.Answer{}, errors.New("the timeout has begun before the effect has a slot")
	}
	a.set(func() { a.effects = append(a.effects, fmt.Sprint(id, " ", name, " ", key != "")) })
	return contract.Answer{Value: m}, nil
}

func (a *adder) Describe(context.Context) (*contract.Description, error) {
	return &contract.Description{Version: 1, Reads: []string{"show"}}, nil
}

func (a *adder) set(change func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	change()
}

func (a *adder) taken() (calls []string) {
	a.set(func() { calls, a.calls = a.calls, nil })
	return calls
}

// during runs send while a call for the entity e is open, so that what it sends waits in the mailbox.
func (a *adder) during(s *shop, send func()) {
	hold := make(chan struct{})
	a.set(func() { a.hold = hold })
	first := s.ask("e", "show", 0, 0)
	synctest.Wait()
	a.taken()
	send()
	close(hold)
	<-first
	synctest.Wait()
}

func serviceTest(t *testing.T, test func(*testing.T, *shop, *adder)) {
	synctest.Test(t, func(t *testing.T) {
		a := &adder{}
		kind := builtin.Service(contract.KindHTTP, 0)
		test(t, newShopWith(t, kind, a, &disk{Memory: journal.NewMemory()}, 1, Habits{}), a)
	})
}

func (s *shop) is(answer chan protocol.Reply, value string) {
	s.t.Helper()
	r := <-answer
	assert.Equal(s.t, protocol.StatusOK, r.Status)
	assert.Equal(s.t, string(rune(sharding.FormatJSON))+value, string(r.Payload))
}

func TestServiceBatchIsOneCallAndOneRecord(t *testing.T) {
	serviceTest(t, func(t *testing.T, s *shop, a *adder) {
		// The service's limit has room for exactly one full call. A second worker could begin that call before the
		// first has released the place of the previous one, and would be granted one turn less.
		s.cfg.Pool.workers.Resize(1, 1)
		room := queue.NewBudget(0, 0)
		s.cfg.Room = room.Share()
		var asks []chan protocol.Reply
		a.during(s, func() {
			for i := range 70 {
				asks = append(asks, s.ask("e", "plus", 1, uint64(i+1)))
			}
		})
		for i, ask := range asks {
			s.is(ask, strconv.Itoa(i+1))
		}
		calls := a.taken()
		require.Len(t, calls, 2)
		assert.Len(t, strings.Fields(calls[0]), contract.MaxEntityTurns)
		assert.EqualValues(t, 2, s.disk.log.Durable())
		messages, bytes := room.Used()
		assert.Zero(t, messages+bytes)
		assert.EqualValues(t, 71, s.Stats()[0].Begun)

		s.restart()
		s.is(s.ask("e", "plus", 1, 33), "33")
		assert.Empty(t, a.taken(), "a known key needs no call")
		s.is(s.ask("e", "show", 0, 0), "70")

		var fresh, retried chan protocol.Reply
		a.during(s, func() { fresh, retried = s.ask("e", "plus", 1, 100), s.ask("e", "plus", 1, 34) })
		s.is(fresh, "71")
		s.is(retried, "34")
		assert.Equal(t, []string{"plus"}, a.taken(), "nor does one behind a new request")
	})
}

func TestServiceOutcomesInOneBatch(t *testing.T) {
	serviceTest(t, func(t *testing.T, s *shop, a *adder) {
		var plus, twice, refused, failed, bad, last chan protocol.Reply
		const refusal, failure = `{"refused":{"code":"no","text":"never"}}`, `{"failed":"boom"}`
		a.during(s, func() {
			plus, refused = s.ask("e", "plus", 5, 1), s.ask("e", "do", refusal, 2)
			failed, bad = s.ask("e", "do", failure, 3), s.ask("e", "what", 0, 4)
			twice, last = s.ask("e", "plus", 5, 1), s.ask("e", "plus", 1, 0)
		})
		s.is(plus, "5")
		s.want(refused, protocol.StatusFailed, "never")
		s.want(failed, protocol.StatusFailed, "boom")
		s.want(bad, protocol.StatusBadMessage, "no such command")
		s.is(twice, "5")
		s.is(last, "6")
		assert.Equal(t, []string{"plus do do what", "plus"}, a.taken())

		s.want(s.ask("e", "do", refusal, 2), protocol.StatusFailed, "never")
		assert.Empty(t, a.taken(), "a refusal is final")
		s.want(s.ask("e", "do", failure, 3), protocol.StatusFailed, "boom")
		assert.Len(t, a.taken(), 1, "a failure is not")
	})
}

func TestServiceMayAnswerOnlyTheFirstTurns(t *testing.T) {
	serviceTest(t, func(t *testing.T, s *shop, a *adder) {
		a.most = 2
		var asks []chan protocol.Reply
		a.during(s, func() {
			for _, command := range []string{"plus", "plus", "do", "plus", "plus"} {
				message := map[string]string{"plus": "1", "do": `{"reply":0,"delete":true}`}[command]
				asks = append(asks, s.ask("e", command, message, 0))
			}
		})
		for i, want := range []string{"1", "2", "0", "1", "2"} {
			s.is(asks[i], want)
		}
	})
}

// The state after a batch includes every turn, so a turn that the node refuses must not be part of one.
func TestServiceTurnThatCannotBeKeptFailsAlone(t *testing.T) {
	for _, c := range []struct{ command, message, want string }{
		{"grow", "0", "at most 1048576"},
		{"do", `{"reply":0,"sends":[{"type":"t","id":"","command":"plus","message":1}]}`, "receiver"},
		{"do", `{"reply":0,"tells":[{"type":"t","id":"","command":"plus","message":1}]}`, "receiver"},
	} {
		serviceTest(t, func(_ *testing.T, s *shop, a *adder) {
			var before, wrong chan protocol.Reply
			a.during(s, func() { before, wrong = s.ask("e", "plus", 1, 0), s.ask("e", c.command, c.message, 0) })
			s.is(before, "1")
			s.want(wrong, protocol.StatusFailed, c.want)
			s.is(s.ask("e", "show", 0, 0), "1")
		})
	}
}

func TestServiceBatchThatIsNotWrittenIsNotDone(t *testing.T) {
	serviceTest(t, func(_ *testing.T, s *shop, a *adder) {
		var one, two chan protocol.Reply
		a.during(s, func() {
			s.disk.set(false, journal.ErrUnavailable)
			one, two = s.ask("e", "plus", 1, 0), s.ask("e", "plus", 1, 0)
		})
		s.want(one, protocol.StatusUnavailable, "")
		s.want(two, protocol.StatusUnavailable, "")
		s.disk.set(true, nil)
		a.during(s, func() { one, two = s.ask("e", "plus", 1, 0), s.ask("e", "plus", 1, 0) })
		assert.Empty(s.t, two, "before the commit")
		s.disk.sync(s.t)
		s.is(one, "1")
		s.is(two, "2")
	})
}

func TestServiceAlarmsSendsAndEffects(t *testing.T) {
	serviceTest(t, func(t *testing.T, s *shop, a *adder) {
		at := time.Now().Add(time.Minute).UnixMilli()
		s.is(s.ask("e", "do", fmt.Sprintf(`{"reply":0,"alarms":{"ring":{"at":%d,"message":7}},`+
			`"sends":[{"type":"t","id":"f","command":"plus","message":2,"then":"got"}],`+
			`"effects":[{"name":"charge","message":30,"then":"got"}]}`, at), 0), "0")
		s.pass(time.Second)
		s.is(s.ask("e", "show", 0, 0), "32000")
		s.is(s.ask("f", "show", 0, 0), "2")
		assert.Equal(t, []string{"e charge true"}, a.effects)
		s.restart()
		s.pass(time.Minute)
		assert.Contains(t, a.taken(), "ring")
		s.is(s.ask("e", "show", 0, 0), "32007")
	})
}

func TestAlarmWaitsForItsServiceAndGoesFirst(t *testing.T) {
	serviceTest(t, func(t *testing.T, s *shop, a *adder) {
		at := time.Now().Add(time.Second).UnixMilli()
		for _, id := range []string{"asked", "alone"} {
			s.is(s.ask(id, "do", fmt.Sprintf(`{"reply":0,"alarms":{"ring":{"at":%d,"message":7}}}`, at), 0), "0")
		}
		s.is(s.ask("asked", "plus", 0, 1), "0")
		a.set(func() { a.down = true })
		s.pass(5 * time.Second)
		written := s.disk.log.Durable()
		a.taken()
		s.pass(time.Minute)
		assert.Less(t, len(a.taken()), 25)
		assert.Equal(t, written, s.disk.log.Durable(), "waiting writes nothing")
		s.want(s.ask("asked", "plus", 1, 0), protocol.StatusUnavailable, "connection refused")
		s.is(s.ask("asked", "plus", 0, 1), "0") // what was done is not reported as not done

		a.set(func() { a.down = false })
		s.is(s.ask("asked", "show", 0, 0), "7")
		a.taken()
		s.pass(9 * time.Second)
		assert.Equal(t, []string{"ring"}, a.taken())
	})
}

func TestSlowAlarmBlocksNothing(t *testing.T) {
	serviceTest(t, func(t *testing.T, s *shop, _ *adder) {
		s.is(s.ask("e", "do", `{"reply":0,"alarms":{"slow":{"at":0,"message":null}}}`, 0), "0")
		s.pass(time.Second)
		s.is(s.ask("e", "plus", 1, 0), "1")
		s.want(s.deliver("e", keeper.Request{Op: keeper.Stuck}.Payload(), protocol.Command{}), protocol.StatusOK,
			"no answer in time")
	})
}

func TestAlarmsOfAServiceAreBounded(t *testing.T) {
	serviceTest(t, func(_ *testing.T, s *shop, a *adder) {
		set := func(from, to, size int) chan protocol.Reply {
			o := contract.Outcome{Reply: []byte("0"), Alarms: map[string]*contract.Alarm{}}
			for i := from; i < to; i++ {
				message := strconv.Quote(strings.Repeat("x", size))
				o.Alarms[strconv.Itoa(i)] = &contract.Alarm{At: 1 << 50, Message: []byte(message)}
			}
			text, _ := json.Marshal(o)
			return s.ask("e", "do", string(text), 0)
		}
		var all, again, more chan protocol.Reply
		a.during(s, func() { all, again, more = set(0, 1000, 0), set(0, 1000, 0), set(1000, 1001, 0) })
		s.is(all, "0")
		s.is(again, "0")
		s.want(more, protocol.StatusFailed, "1001 alarms")
		s.is(set(0, 3, 1<<20), "0")
		s.want(set(3, 4, 1<<20), protocol.StatusFailed, "1000 alarms")
	})
}

func TestCallerDoesNotWaitBehindOtherEntitiesAlarms(t *testing.T) {
	serviceTest(t, func(t *testing.T, s *shop, a *adder) {
		const entities = 500
		at := time.Now().Add(time.Second).UnixMilli()
		for i := range entities {
			arm := fmt.Sprintf(`{"reply":0,"alarms":{"ring":{"at":%d,"message":1}}}`, at)
			s.is(s.ask(strconv.Itoa(i), "do", arm, 0), "0")
			synctest.Wait() // a worker releases its place after the reply, and places that overlap raise the limit
		}
		hold := make(chan struct{})
		a.set(func() { a.hold, a.calls = hold, nil })
		s.pass(1500 * time.Millisecond)
		assert.Less(t, len(a.taken()), entities*2/3, "the alarms are not limited")
		s.ask("other", "show", 0, 0)
		s.ask(strconv.Itoa(entities-1), "show", 0, 0) // its alarm is the last in the queue
		synctest.Wait()
		assert.ElementsMatch(t, []string{"show", "ring"}, a.taken())
		close(hold)
		s.pass(time.Second)
		assert.Zero(t, s.AdmissionStats().Service.Held)
	})
}

// manyEntities is far above the limit of a service that has not answered yet.
const manyEntities = 1024

func TestReadUnderAnAutomaticKeyWritesNothing(t *testing.T) {
	const automatic = keeper.AutomaticSeq
	serviceTest(t, func(t *testing.T, service *shop, a *adder) {
		for _, s := range []*shop{service, newShop(t, &disk{Memory: journal.NewMemory()})} {
			s.is(s.ask("e", "plus", 1, automatic), "1")
			s.is(s.ask("e", "plus", 1, automatic), "1")
			s.is(s.ask("e", "show", "{}", automatic+1), "1")
			assert.EqualValues(t, 1, s.disk.log.Durable())
			s.is(s.ask("e", "show", "{}", 7), "1")
			assert.EqualValues(t, 2, s.disk.log.Durable())
		}
		// The read is the last turn of its batch, and so brings the state.
		a.during(service, func() { service.ask("e", "plus", 1, 0); service.ask("e", "show", 0, automatic+2) })
		service.restart()
		service.is(service.ask("e", "show", 0, 0), "2")
	})
}

func TestHandoffAbandonsTheCallsOfASlowService(t *testing.T) {
	serviceTest(t, func(t *testing.T, s *shop, a *adder) {
		a.hold = make(chan struct{})
		var asks []chan protocol.Reply
		for i := range manyEntities + 50 {
			asks = append(asks, s.ask(strconv.Itoa(i), "plus", 1, 0))
		}
		synctest.Wait()
		a.set(func() { assert.Equal(t, 4, a.held) })
		began := time.Now()
		s.Stop(0, s.epoch)
		<-s.stopped
		assert.Less(t, time.Since(began), 2*handoffGrace)
		for _, ask := range asks {
			s.want(ask, protocol.StatusUnavailable, WhyTaken)
		}
	})
}

func TestEntitiesBeyondTheLimitRunLater(t *testing.T) {
	serviceTest(t, func(t *testing.T, s *shop, a *adder) {
		a.hold = make(chan struct{})
		var asks []chan protocol.Reply
		for i := range 2*manyEntities + 50 {
			asks = append(asks, s.ask(strconv.Itoa(i), "plus", 1, 0))
		}
		s.pass(time.Second)
		close(a.hold)
		for _, ask := range asks {
			s.is(ask, "1")
		}
		synctest.Wait()
		assert.Zero(t, s.AdmissionStats().Service.Held)
	})
}

func TestServiceAndCompiledKindRefuseEachOthersState(t *testing.T) {
	serviceTest(t, func(t *testing.T, s *shop, a *adder) {
		s.is(s.ask("e", "plus", 1, 0), "1")
		s.Close()
		compiled := newShopOf(t, totalKind, s.disk, 2)
		compiled.want(compiled.ask("e", "plus", 1, 0), protocol.StatusFailed, "compiled-in kind and a service")
		compiled.is(compiled.ask("f", "plus", 1, 0), "1")
		compiled.Close()
		back := newShopWith(t, s.cfg.Kind, a, s.disk, 3, Habits{})
		back.want(back.ask("f", "plus", 1, 0), protocol.StatusFailed, "compiled-in kind and a service")
		back.is(back.ask("e", "show", 0, 0), "1")
	})
}

// memo can be encoded only through its JSON.
type memo struct{ text string }

func (n memo) MarshalJSON() ([]byte, error)  { return json.Marshal([]string{n.text}) }
func (n *memo) UnmarshalJSON(b []byte) error { return json.Unmarshal(b, &[]*string{&n.text}) }

func TestGoCallerOfAService(t *testing.T) {
	type order struct {
		Cents  *big.Int       `json:"cents"`
		ID     uint64         `json:"id"`
		At     time.Time      `json:"at"`
		Photo  []byte         `json:"photo"`
		Counts map[int]string `json:"counts"`
		Note   memo           `json:"note"`
	}
	serviceTest(t, func(t *testing.T, s *shop, _ *adder) {
		sent := order{
			Cents: new(big.Int).Lsh(big.NewInt(1), 70), ID: 1<<64 - 1, Photo: []byte{0xff},
			At: time.Date(2030, 1, 2, 3, 4, 5, 6, time.UTC), Counts: map[int]string{-1: "<a>"},
			Note: memo{"hidden"},
		}
		got, err := durable.Command[total, order, order]{Name: "echo"}.Ask(t.Context(), s, totals.Ref("e"), sent)
		require.NoError(t, err)
		assert.Equal(t, sent, got)
	})
}

func TestOnlyReadsCanBeWatched(t *testing.T) {
	read := func(s *shop, command string) chan protocol.Reply {
		payload := append([]byte{byte(keeper.FormatRead), byte(sharding.FormatJSON)}, command...)
		return s.deliver("e", payload, protocol.Command{})
	}
	serviceTest(t, func(t *testing.T, service *shop, _ *adder) {
		for _, s := range []*shop{service, newShop(t, nil)} {
			s.want(read(s, `{"plus":1}`), protocol.StatusBadMessage, "not declared as a read")
			s.is(read(s, `{"show":{}}`), "0")
		}
	})
}
