package holder

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/sharding"
)

// The cases in sdk/conformance/workers test what a worker does, through package worker. This test gives the holder
// random events, and checks that it is safe whatever they are.

type grant = workerapi.Grant

// checker knows what the holder has been told, and what it has said.
type checker struct {
	h          *Holder
	random     *rand.Rand
	now        sharding.Instant
	sends      []Send
	sentAt     map[uint64]sharding.Instant
	open       uint64                     // the call that may be answered, or 0
	leases     map[grant]sharding.Instant // by the last reply that counts
	failed     map[grant]bool             // reported, and listed ever since
	active     map[uint32]grant           // between Start and Ended
	stops      map[grant]bool
	names      map[uint32]string // of the last Start or Prepare
	preparing  map[uint32]bool   // between Prepare, and Promote or Ended
	offers     []grant           // in prepare, by the last reply that counts
	promotions int
	lost       map[grant]bool // seen not to be held since its Start
	exited     bool
}

func (c *checker) event() Event {
	shard := c.random.Uint32N(3)
	switch n := c.random.IntN(100); {
	case n < 45 && len(c.sends) > 0:
		return Replied{Seq: c.sends[max(0, len(c.sends)-1-c.random.IntN(5)/4)].Seq, Reply: c.reply()}
	case n < 50:
		return CallFailed{Seq: c.open, Status: []int{0, 429, 503}[shard]}
	case n < 60:
		return WaitEnded{Seq: c.h.calls.seq, Failed: shard == 0}
	case n < 64 && c.h.config.Prepare:
		return Prepared{c.active[shard]}
	case n < 70:
		return Started{c.active[shard]}
	case n < 85:
		return Ended{c.active[shard], []error{nil, errors.New("broken")}[c.random.IntN(2)]}
	case n == 85 && c.random.IntN(10) == 0:
		return LeaveRequested{}
	}
	return Tick{}
}

func (c *checker) reply() workerapi.Reply {
	r := workerapi.Reply{State: workerapi.Up, Revision: 1, Shards: 3, LeaseMS: 2000}
	if c.random.IntN(5) == 0 {
		r.State, r.LeaseMS = workerapi.Joining, 0
	}
	for shard := range uint64(3) {
		g := grant{shard, 1 + c.random.Uint64N(8)/7}
		if c.h.config.Prepare { // the type is then named too
			g[1], r.Named = 1+c.random.Uint64N(3), true
			if c.random.IntN(3) > 0 {
				r.Names = append(r.Names, workerapi.Description{Grant: g, Name: nameOf(g)})
			}
		}
		if c.h.config.Prepare && g[1] == 1 {
			r.Prepare = append(r.Prepare, g)
		} else if n := c.random.IntN(10); n < 8 {
			r.Run = append(r.Run, g)
		} else if n == 8 {
			r.Stop = append(r.Stop, g)
		}
	}
	return r
}

// nameOf gives a number to another name at epoch 3.
func nameOf(g grant) string { return fmt.Sprint(g[0], "-", g[1]/3) }

// observe notes what an event allows.
func (c *checker) observe(event Event) {
	switch e := event.(type) {
	case Replied:
		if e.Seq != c.open {
			return
		}
		c.open = 0
		if e.Reply.LeaseMS == 0 || c.sends[len(c.sends)-1].Call.State == workerapi.Gone {
			return
		}
		clear(c.leases)
		c.offers = e.Reply.Prepare
		for _, g := range slices.Concat(e.Reply.Run, e.Reply.Stop) {
			c.leases[g] = c.sentAt[e.Seq].Add(2 * time.Second)
		}
		for g := range c.failed {
			c.failed[g] = c.failed[g] && (c.leases[g] != 0 || slices.Contains(c.offers, g))
		}
	case CallFailed:
		c.open = 0
	case Ended:
		if e.Grant != (grant{}) {
			delete(c.active, e.Grant.Shard())
			delete(c.preparing, e.Grant.Shard())
		}
	}
}

func (c *checker) step() error {
	c.now = c.now.Add(time.Duration(c.random.IntN(1+c.random.IntN(600))) * time.Millisecond)
	if err := c.checkHolds(); err != nil {
		return err
	}
	event := c.event()
	c.observe(event)
	commands := c.h.Step(c.now, event)
	if !c.h.calls.calling {
		c.open = 0 // it may have timed out
	}
	for _, command := range commands {
		if err := c.checkCommand(command); err != nil {
			return err
		}
	}
	if c.h.Next() <= c.now || c.h.Next() == Never && !c.exited {
		return errors.New("no next tick")
	}
	return c.checkHolds()
}

func (c *checker) checkCommand(command Command) error {
	switch x := command.(type) {
	case Send:
		c.sends, c.open, c.sentAt[x.Seq] = append(c.sends, x), x.Seq, c.now
		for _, g := range x.Call.Failed {
			c.failed[g] = true
		}
		for _, g := range c.h.Holds(c.now) {
			if !slices.Contains(x.Call.Running, g) && !slices.Contains(x.Call.Busy, g) {
				return errors.New("held after its acknowledgement")
			}
		}
		for id := range c.preparing {
			if x.Call.State != "" && !c.stops[c.active[id]] {
				return errors.New("prepares while it leaves")
			}
		}
		return x.Call.Validate()
	case Prepare:
		c.preparing[x.Grant.Shard()] = true
		return c.checkCommand(Start(x))
	case Promote:
		id := x.Grant.Shard()
		if !c.preparing[id] || c.stops[c.active[id]] || c.names[id] != nameOf(x.Grant) {
			return errors.New("promoted without a preparation of that name")
		}
		delete(c.preparing, id)
		c.active[id], c.stops[x.Grant], c.lost[x.Grant] = x.Grant, false, false
		c.promotions++
	case Start:
		c.names[x.Grant.Shard()] = x.Name
		if c.h.Named() && x.Name != nameOf(x.Grant) {
			return errors.New("started under another name")
		}
		if _, isActive := c.active[x.Grant.Shard()]; isActive || c.failed[x.Grant] {
			return errors.New("started while it is active or failed")
		}
		c.active[x.Grant.Shard()], c.stops[x.Grant], c.lost[x.Grant] = x.Grant, false, false
	case Stop:
		if c.active[x.Grant.Shard()] != x.Grant || c.stops[x.Grant] {
			return errors.New("stopped without a start")
		}
		c.stops[x.Grant] = true
	case Exit:
		c.exited = true
	}
	return nil
}

func (c *checker) checkHolds() error {
	holds := c.h.Holds(c.now)
	for _, g := range holds {
		if c.now >= c.leases[g] || c.lost[g] || c.exited {
			return errors.New("held without a lease")
		}
	}
	for g := range c.lost {
		c.lost[g] = !slices.Contains(holds, g)
	}
	return nil
}

func explore(mutations Mutations) error {
	promotions := 0
	for seed := range uint64(400) {
		c := &checker{
			h: New(Config{
				Identity: workerapi.Call{Name: "w1", ID: "0123456789abcdef"}, Nodes: 3, Mutations: mutations,
				Prepare: seed >= 200,
			}),
			random: rand.New(rand.NewPCG(seed, 0)), sentAt: map[uint64]sharding.Instant{},
			leases: map[grant]sharding.Instant{}, failed: map[grant]bool{}, active: map[uint32]grant{},
			stops: map[grant]bool{}, lost: map[grant]bool{}, names: map[uint32]string{}, preparing: map[uint32]bool{},
		}
		for k := 0; k < 1000 && !c.exited; k++ {
			if err := c.step(); err != nil {
				return fmt.Errorf("seed %d, step %d: %w", seed, k, err)
			}
		}
		promotions += c.promotions
		if len(c.h.descriptions) > 6 {
			return fmt.Errorf("seed %d: it keeps old descriptions: %v", seed, c.h.descriptions)
		}
	}
	if promotions == 0 {
		return errors.New("no preparation was promoted")
	}
	return nil
}

func TestRandomEventsAreSafe(t *testing.T) { assert.NoError(t, explore(Mutations{})) }

func TestEachMutationIsFound(t *testing.T) {
	for _, m := range []Mutations{
		{LeaseFromReply: true}, {LateReply: true}, {ListsWithoutLease: true}, {HeldAfterAck: true},
	} {
		assert.Error(t, explore(m), "%+v", m)
	}
}

func TestCallsStayWithinTheLimitWhileStopsHang(t *testing.T) {
	h := New(Config{Identity: workerapi.Call{Name: "w1", ID: "0123456789abcdef"}})
	var call workerapi.Call
	for round := range uint64(4) {
		now := sharding.Instant(0).Add(time.Duration(round) * 5 * time.Second)
		send := h.Step(now, Tick{})[0].(Send)
		call = send.Call
		assert.NoError(t, call.Validate())
		reply := workerapi.Reply{State: workerapi.Up, Shards: 100_000, LeaseMS: 60_000}
		for k := range uint64(workerapi.MaxShards) {
			reply.Run = append(reply.Run, grant{round*workerapi.MaxShards + k, 1})
		}
		h.Step(now, Replied{Seq: send.Seq, Reply: reply})
	}
	assert.Len(t, call.Busy, workerapi.MaxGrants)
}

func TestOnlyAWorkerThatHasCalledSaysThatItIsGone(t *testing.T) {
	config := Config{Identity: workerapi.Call{Name: "w1", ID: "0123456789abcdef"}}
	assert.Equal(t, []Command{Exit{}}, New(config).Step(0, LeaveRequested{}))

	h := New(config)
	h.Step(0, Tick{})
	assert.Empty(t, h.Step(0, LeaveRequested{}), "its first call may have registered it")
	var states []workerapi.State
	for h.Next() != Never {
		for _, command := range h.Step(h.Next(), Tick{}) {
			if send, isSend := command.(Send); isSend {
				states = append(states, send.Call.State)
			}
		}
	}
	assert.Contains(t, states, workerapi.Gone)
}

// Whatever a node replies, the next call is valid.
func FuzzReply(f *testing.F) {
	f.Add(`{"state":"up","revision":8,"shards":4,"lease_ms":10000,"run":[[3,12],[3,13]],"stop":[[3,12],[1,4]]}`)
	f.Add(`{"state":"replaced","shards":1,"lease_ms":9223372036854775807,"run":[[4294967296,1]]}`)
	f.Add(`{"state":"up","shards":9,"lease_ms":10000,"named":true,"run":[[3,12]],"prepare":[[3,12],[1,4],[1,5]],` +
		`"names":[[3,12,"a",{}],[1,4,"b",null],[1,5,"b",1],[9999999999,0,"c",2]]}`)
	f.Fuzz(func(t *testing.T, text string) {
		var reply workerapi.Reply
		if json.Unmarshal([]byte(text), &reply) != nil {
			return
		}
		h := New(Config{Identity: workerapi.Call{Name: "w1", ID: "0123456789abcdef"}, Prepare: true})
		var now sharding.Instant
		for k := 0; k < 5 && now != Never; k++ {
			for _, command := range h.Step(now, Tick{}) {
				if send, isSend := command.(Send); isSend {
					assert.NoError(t, send.Call.Validate())
					h.Step(now, Replied{Seq: send.Seq, Reply: reply})
				}
			}
			assert.Greater(t, h.Next(), now)
			now = h.Next()
		}
	})
}
