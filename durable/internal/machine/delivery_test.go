package machine_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/internal/delivery"
	"github.com/droverhq/drover/durable/internal/machine"
	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

var deliverySeeds = flag.Int("delivery.seeds", 10, "how many seeds TestDeliverySimulation runs")

// relay numbers its Sends to each peer, and notes what it gets.
type relay struct {
	Sent     map[string]int
	Got      map[string][]int
	Answered []string
}

type note struct {
	From, To string
	N        int
}

var (
	relayTo   = durable.Command[relay, note, durable.None]{Name: "to"}
	relayNote = durable.Command[relay, note, string]{Name: "note"}
	relayDone = durable.Command[relay, durable.Result[string], durable.None]{Name: "done"}
)

// replyTo returns the reply to a note. Every seventh is too short to be acknowledged.
func replyTo(to string, n int) string {
	if n%7 == 0 {
		return fmt.Sprint(to, n)
	}
	return fmt.Sprint(to, n, " has been received")
}

// relayKind fails its handlers at random, after they have changed the state.
func relayKind(random *rand.Rand, faults *bool) sharding.Kind {
	fail := func() error {
		switch n := random.IntN(20); {
		case !*faults || n > 1:
			return nil
		case n == 0:
			panic("a bug")
		}
		return errors.New("a failure")
	}
	return durable.New("relay", durable.Options[relay]{},
		durable.On(relayTo, func(r *relay, t *durable.Turn, m note) (durable.None, error) {
			if r.Sent == nil {
				r.Sent = map[string]int{}
			}
			for range m.N {
				r.Sent[m.To]++
				relayNote.Send(t, durable.Type[relay]("relay").Ref(m.To), note{t.ID(), m.To, r.Sent[m.To]}, relayDone)
			}
			return durable.None{}, fail()
		}),
		durable.On(relayNote, func(r *relay, _ *durable.Turn, m note) (string, error) {
			if r.Got == nil {
				r.Got = map[string][]int{}
			}
			r.Got[m.From] = append(r.Got[m.From], m.N)
			return replyTo(m.To, m.N), fail()
		}),
		durable.On(relayDone, func(r *relay, _ *durable.Turn, a durable.Result[string]) (durable.None, error) {
			r.Answered = append(r.Answered, a.Value)
			return durable.None{}, fail()
		}))
}

// simulated hosts one entity. Its latest outcomes may be uncommitted, and are lost in a crash.
type simulated struct {
	sharding.Context
	keeper.Table
	keeper.Defaults
	net         *network
	id          string
	entity      *machine.Entity
	run         uint64
	committed   keeper.Table
	uncommitted []func()
	diskFull    bool
}

func (s *simulated) DiskFull() bool { return s.diskFull }

func (s *simulated) ID() string { return s.id }

func (s *simulated) Type() sharding.TypeName { return "relay" }

func (s *simulated) Epoch() sharding.Epoch { return sharding.Epoch(s.run) }

func (s *simulated) Command() (sharding.Incarnation, uint64) { return sharding.Incarnation{}, 0 }

func (s *simulated) Slow() bool { return s.run%3 == 0 }

func (s *simulated) Generation() uint64 { return s.run }

func (s *simulated) Logger() *slog.Logger { return slog.New(slog.DiscardHandler) }

func (s *simulated) Panicked(any, []byte) {}

func (s *simulated) load() {
	s.entity = s.net.kind.NewKeeper().(*machine.Entity)
	require.NoError(s.net.t, s.entity.Load(s, s))
}

func (s *simulated) crash() {
	s.Table, s.uncommitted = copyOf(&s.committed), nil
	s.run++
	s.load()
}

func (s *simulated) restore(backup keeper.Table) {
	s.committed = copyOf(&backup)
	s.crash()
}

func copyOf(t *keeper.Table) (c keeper.Table) {
	for _, from := range [][]byte{nil, {sharding.Aside}} {
		rows, _ := t.Rows(from, 0)
		for _, r := range rows {
			c.Write(r)
		}
	}
	return c
}

// retained returns the committed answers that the entity stores, for each sender that has any.
func (s *simulated) retained() (all [][]delivery.Answer) {
	found, _ := s.committed.Rows([]byte(keeper.SenderPrefix), 0)
	for _, r := range found {
		var row struct {
			Answers []delivery.Answer `cbor:"1,keyasint"`
		}
		require.NoError(s.net.t, rows.Decoder.Unmarshal(r.Value, &row))
		if len(row.Answers) > 0 {
			all = append(all, row.Answers)
		}
	}
	return all
}

// handle runs the entity. What it sends and replies leaves with the commit.
func (s *simulated) handle(in sharding.Incoming, reply func(sharding.Outcome)) {
	in.Context, in.Now = s, s.net.now
	out := s.entity.Handle(in)
	for _, r := range out.Rows {
		s.Write(r)
	}
	s.uncommitted = append(s.uncommitted, func() {
		for _, r := range out.Rows {
			s.committed.Write(r)
		}
		for _, start := range out.Start {
			s.net.send(s, start)
		}
		if reply != nil {
			reply(out)
		}
	})
}

// network delivers in any order and any number of times. Every attempt also ends in a timeout, sooner or later.
type network struct {
	sharding.System
	t        testing.TB
	kind     sharding.Kind
	now      time.Time
	entities map[string]*simulated
	flight   []func()
	to       string
	payload  []byte
	drops    bool // a batch that arrives now is lost
}

func (n *network) AskEntity(_ context.Context, _ sharding.TypeName, id string, payload []byte) ([]byte, error) {
	n.to, n.payload = id, payload
	return nil, context.DeadlineExceeded
}

// replier answers the ask of an attempt.
type replier struct {
	sharding.System
	reply []byte
	err   error
}

func (r replier) AskEntity(context.Context, sharding.TypeName, string, []byte) ([]byte, error) {
	return r.reply, r.err
}

func (n *network) send(from *simulated, start sharding.Start) {
	_, timeout := start.Do(context.Background(), n)
	to, payload, run, ended := n.entities[n.to], n.payload, from.run, false
	end := func(reply []byte, err error) {
		if !ended && from.run == run {
			ended = true
			reply, err = start.Do(context.Background(), replier{reply: reply, err: err})
			from.handle(sharding.Incoming{Ended: &sharding.Ended{Number: start.Number, Reply: reply, Err: err}}, nil)
		}
	}
	n.flight = append(n.flight, func() { end(nil, timeout) }, func() {
		if n.drops {
			return
		}
		to.handle(sharding.Incoming{Payload: payload}, func(out sharding.Outcome) {
			n.flight = append(n.flight, func() { end(out.Reply, out.Err) })
		})
	})
}

func newNetwork(t testing.TB, kind sharding.Kind, ids ...string) *network {
	n := &network{t: t, kind: kind, now: time.Unix(2e9, 0), entities: map[string]*simulated{}}
	for _, id := range ids {
		n.entities[id] = &simulated{net: n, id: id}
		n.entities[id].crash()
	}
	return n
}

// Through crashes, reloads, clock jumps, restores and handlers that fail, and a network that loses, repeats
// and delays, each committed Send is applied once, in order, and answered once. In the end, receivers keep no answer
// but a short one.
func TestDeliverySimulation(t *testing.T) {
	for seed := range uint64(*deliverySeeds) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { simulateDelivery(t, seed) })
	}
}

func simulateDelivery(t *testing.T, seed uint64) {
	ids := []string{"a", "b", "c"}
	random, faults := rand.New(rand.NewPCG(seed, 0)), true
	n := newNetwork(t, relayKind(random, &faults), ids...)
	busy := func() bool {
		return slices.ContainsFunc(ids, func(id string) bool {
			s := n.entities[id]
			return s.entity.Pending() || s.entity.Expires() != 0 || len(s.uncommitted) > 0
		})
	}
	backupAt, restoreAt := random.IntN(1000), 1000+random.IntN(1000)
	backup := map[string]keeper.Table{}
	for step := 0; faults || busy() || len(n.flight) > 0; step++ {
		if step == 200_000 { // require would take most of this loop's time
			t.Fatal("the Sends do not finish")
		}
		faults = step < 1500
		for _, id := range ids {
			s := n.entities[id]
			if step == backupAt {
				backup[id] = copyOf(&s.committed)
			} else if step == restoreAt && faults {
				n.flight = nil // it is another cluster
				s.restore(backup[id])
			}
		}
		s := n.entities[ids[random.IntN(len(ids))]]
		switch dice := random.IntN(100); {
		case dice < 40 && len(n.flight) > 0:
			i := random.IntN(len(n.flight))
			next := n.flight[i]
			n.drops = faults && random.IntN(8) == 0
			if !faults || random.IntN(4) > 0 { // otherwise it comes again
				n.flight = slices.Delete(n.flight, i, i+1)
			}
			next()
		case dice < 80:
			for len(s.uncommitted) > 0 && random.IntN(4) > 0 {
				next := s.uncommitted[0]
				s.uncommitted = s.uncommitted[1:]
				next()
			}
		case dice < 94 || !faults:
			n.now = n.now.Add(time.Duration(random.Int64N(int64(5 * time.Second))))
			if due := time.Unix(0, s.entity.Expires()); !faults && len(n.flight) == 0 && due.After(n.now) {
				n.now = due
			}
			s.handle(sharding.Incoming{}, nil)
		case dice < 97:
			payload, err := wire.EncodeCommand(relayTo.Name,
				note{To: ids[random.IntN(len(ids))], N: 1 + random.IntN(4)})
			require.NoError(t, err)
			s.handle(sharding.Incoming{Payload: payload}, nil)
		case dice < 98:
			s.crash()
		case dice < 99:
			s.load() // attempts stay in flight
		default:
			n.now = n.now.Add(time.Duration(random.IntN(100)-50) * time.Hour)
		}
	}
	for _, from := range ids {
		n.entities[from].crash()
	}
	for _, from := range ids {
		var answers []string
		for _, to := range ids {
			var sent []int
			for i := range n.entities[from].entity.LiveState().(*relay).Sent[to] {
				sent, answers = append(sent, i+1), append(answers, replyTo(to, i+1))
			}
			assert.Equal(t, sent, n.entities[to].entity.LiveState().(*relay).Got[from], "from %s to %s", from, to)
		}
		assert.ElementsMatch(t, answers, n.entities[from].entity.LiveState().(*relay).Answered)
		for _, kept := range n.entities[from].retained() {
			short := len(kept) == 1 && len(kept[0].Reply) <= 16
			assert.True(t, short, "%s keeps %v", from, kept)
		}
	}
}

// No batch, receipt or operator's request makes an entity panic, or leaves rows that it cannot read.
func FuzzOwnMessages(f *testing.F) {
	message, _ := wire.EncodeCommand(relayNote.Name, note{"b", "a", 1})
	f.Add(delivery.Encode(delivery.Batch{Sends: []delivery.Envelope{{
		Position: delivery.Position{Epoch: 1, Number: 1}, Payload: message, WantsReply: true,
	}}}))
	f.Add(delivery.Encode(delivery.Receipt{Answers: []delivery.Answer{{
		Position: delivery.Position{Number: 1}, Reply: []byte{0, 0x60},
	}}, Failure: "x"}))
	f.Add(delivery.Encode(delivery.Batch{Acked: &delivery.Position{Epoch: 1}}))
	f.Add(keeper.Request{Op: keeper.Skip, Work: 2, Force: true}.Payload())
	f.Fuzz(func(t *testing.T, payload []byte) {
		s := newNetwork(t, relayKind(rand.New(rand.NewPCG(0, 0)), new(bool)), "a", "b").entities["a"]
		start, _ := wire.EncodeCommand(relayTo.Name, note{To: "b", N: 3})
		s.handle(sharding.Incoming{Payload: start}, nil)
		if keeper.HasFormat(payload, keeper.FormatBatch) || keeper.HasFormat(payload, keeper.FormatAdmin) {
			s.handle(sharding.Incoming{Payload: payload}, nil)
		}
		s.handle(sharding.Incoming{Ended: &sharding.Ended{Number: 1, Reply: payload}}, nil)
		s.handle(sharding.Incoming{Payload: keeper.Request{Op: keeper.Inspect}.Payload()}, nil)
		s.load()
		require.NoError(t, s.entity.Unreadable())
	})
}

// A receipt may answer a Send that an operator has skipped by force meanwhile. The next Send does not get that answer.
func TestReceiptAfterAForcedSkip(t *testing.T) {
	n := newNetwork(t, relayKind(rand.New(rand.NewPCG(0, 0)), new(bool)), "a", "b")
	a, b := n.entities["a"], n.entities["b"]
	start, err := wire.EncodeCommand(relayTo.Name, note{To: "b", N: 3})
	require.NoError(t, err)
	a.handle(sharding.Incoming{Payload: start}, nil)
	a.uncommitted[0]()
	a.handle(sharding.Incoming{Payload: keeper.Request{Op: keeper.Skip, Work: 2, Force: true}.Payload()}, nil)
	n.flight[1]() // the batch
	b.uncommitted[0]()
	n.flight[2]() // the receipt
	assert.Equal(t, []string{"", replyTo("b", 1), replyTo("b", 3)}, a.entity.LiveState().(*relay).Answered)
}
