// Package durabletest tests durable entities without a node. A [System] runs one message at a time, on a clock that the
// test advances, and restarts when the test says so. [EveryFault] repeats a test with faults.
package durabletest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/google/btree"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/datamodel/collection"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// System hosts kinds for one test. Commands are sent through it as through a node. It does all that follows from a
// command before the call returns. One goroutine may use it at a time.
type System struct {
	t       testing.TB
	kinds   map[sharding.TypeName]sharding.Kind
	now     time.Time
	run     uint64 // counts the starts
	cells   map[name]*cell
	due     *btree.BTreeG[*cell] // by time, then by name
	waiting []func()             // what has left an entity and has not arrived yet
	turns   []*cell              // at work: each asks the next one, and waits
	depth   int                  // of calls into the system: the outermost does what waits
	fault   fault
	keys    int
}

var _ sharding.System = (*System)(nil)

// New makes a system for the kinds. Each is there as a type of its own name; Host adds others.
func New(t testing.TB, kinds ...sharding.Kind) *System {
	s := &System{
		t:     t,
		kinds: map[sharding.TypeName]sharding.Kind{},
		now:   time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC),
		run:   1,
		cells: map[name]*cell{},
		due:   btree.NewG(16, func(a, b *cell) bool { return cmp.Or(a.due.Compare(b.due), a.compare(b.name)) < 0 }),
	}
	for _, k := range kinds {
		s.Host(sharding.TypeName(k.Name()), k)
	}
	return s
}

// Host adds a type of a kind, as a [[type]] of node.toml does. If the type is there already, the system restarts with
// the new kind, as a node does with a new version of the program.
func (s *System) Host(t sharding.TypeName, k sharding.Kind) {
	if _, ok := k.NewKeeper().(entity); !ok {
		s.t.Fatalf("the kind %s keeps no state: make it with durable.New", k.Name())
	}
	if _, there := s.kinds[t]; there {
		s.Restart()
	}
	s.kinds[t] = k
}

// Now is the time of the system.
func (s *System) Now() time.Time { return s.now }

// Advance moves the clock, and does on the way whatever becomes due, in the order of time.
func (s *System) Advance(d time.Duration) {
	until := s.now.Add(d)
	for {
		next, there := s.due.Min()
		if !there || next.due.After(until) {
			break
		}
		if next.due.After(s.now) {
			s.now = next.due
		}
		s.survive(func() { s.outermost(func() { s.handle(next, sharding.Incoming{}) }) })
	}
	if until.After(s.now) { // an outage may have lasted longer
		s.now = until
	}
}

// Settle moves the clock until nothing is on its way: all that was sent or started has ended. Alarms further away than
// that stay. It fails the test if something is still tried again after an hour.
func (s *System) Settle() {
	for range 3600 {
		s.Advance(0)
		if !slices.ContainsFunc(slices.Collect(maps.Values(s.cells)), func(c *cell) bool { return c.pending }) {
			return
		}
		s.Advance(time.Second)
	}
	s.t.Fatalf("something that an entity has sent has not ended within an hour:%s", s.failing())
}

// failing lists what entities that wait for an end still fail with.
func (s *System) failing() (list string) {
	for _, n := range slices.SortedFunc(maps.Keys(s.cells), name.compare) {
		c := s.cells[n]
		for _, what := range slices.Sorted(maps.Keys(c.failed)) {
			f := c.failed[what]
			if !c.pending || s.now.Sub(f.at) > 2*time.Minute { // it would have been tried again
				continue
			}
			list += fmt.Sprintf("\n%s/%s: %s has failed, at last with: %v", c.kind, c.id, what, f.Err)
		}
	}
	return list
}

// Away ends the system as Restart does, and starts it again only later. What has become due meanwhile is done by the
// next Advance; of an entity that gets a message before that, ahead of the message.
func (s *System) Away(d time.Duration) {
	s.now = s.now.Add(d)
	s.Restart()
}

// Restart ends the system as a crash does, and starts it again: what entities have in memory alone is gone.
func (s *System) Restart() {
	s.waiting, s.turns = nil, nil
	s.run++
	for _, c := range s.cells { // unordered: each is changed alone
		c.entity = nil
		if c.open {
			c.schedule(s.now)
		}
	}
}

// State gives what an entity keeps. One that was never there has an empty state.
func State[S any](s *System, of durable.Ref[S]) S {
	s.t.Helper()
	v, err := s.cell(name{of.Type, of.ID}).load().State()
	if err != nil {
		s.t.Fatal(err)
	}
	state, ok := v.(S)
	if !ok {
		s.t.Fatalf("%s keeps a %T, and the reference is for a %T", of.Type, v, state)
	}
	return state
}

// Entries returns all entries of an entity's collection.
func Entries[S, V any](s *System, of durable.Ref[S], c durable.Collection[V]) map[string]V {
	s.t.Helper()
	cell, entries := s.cell(name{of.Type, of.ID}), map[string]V{}
	if cell.load().Clearing() {
		return entries
	}
	rows, _ := cell.Rows([]byte(keeper.EntryPrefix), 0) // they are in memory
	for _, r := range rows {
		if entry, ok := collection.EntryIn(r); ok && entry.Collection == c.Name {
			var value V
			if err := json.Unmarshal(entry.Value, &value); err != nil {
				s.t.Fatalf("the entry %q of %s is no %T: %v", entry.Key, c.Name, value, err)
			}
			entries[entry.Key] = value
		}
	}
	return entries
}

func (s *System) cell(n name) *cell {
	c := s.cells[n]
	if c == nil {
		if _, there := s.kinds[n.kind]; !there {
			s.t.Fatalf("there is no type %q: give its kind to New, or to Host", n.kind)
		}
		c = &cell{name: n, system: s}
		s.cells[n] = c
	}
	return c
}

// checkMessage refuses what a node would not send.
func checkMessage(id string, payload []byte) error {
	if len(payload) > keeper.MaxPayload {
		return fmt.Errorf("%w: it has %d bytes, at most %d are allowed", sharding.ErrBadMessage, len(payload),
			keeper.MaxPayload)
	}
	return sharding.CheckEntityID(id)
}

// AskEntity implements sharding.System.
func (s *System) AskEntity(
	ctx context.Context,
	t sharding.TypeName,
	id string,
	payload []byte,
) (reply []byte, err error) {
	if err := checkMessage(id, payload); err != nil {
		return nil, err
	}
	if s.depth == 0 && s.fault.on {
		return s.persist(ctx, t, id, payload)
	}
	s.outermost(func() { reply, err = s.ask(ctx, t, id, payload) })
	return reply, err
}

// TellEntity implements sharding.System.
func (s *System) TellEntity(t sharding.TypeName, id string, payload []byte) error {
	if err := checkMessage(id, payload); err != nil {
		return err
	}
	s.tell(sharding.Tell{Type: t, ID: id, Payload: payload})
	s.survive(func() { s.outermost(func() {}) })
	return nil
}

func (s *System) tell(m sharding.Tell) {
	s.waiting = append(s.waiting, func() {
		if !s.happens(lost) {
			s.handle(s.cell(name{m.Type, m.ID}), sharding.Incoming{Payload: m.Payload})
		}
	})
}

// StartEntity implements sharding.System.
func (s *System) StartEntity(_ context.Context, t sharding.TypeName, id string) error {
	c := s.cell(name{t, id})
	if err := s.waits(c); err != nil {
		return err
	}
	return c.load().Unreadable()
}

// waits says that an entity can answer nobody, since it waits for the one at work.
func (s *System) waits(c *cell) error {
	i := slices.Index(s.turns, c)
	if i < 0 {
		return nil
	}
	cycle := ""
	for _, w := range s.turns[i:] {
		cycle += fmt.Sprintf("%s/%s → ", w.kind, w.id)
	}
	return fmt.Errorf("%w: %s%s/%s is a cycle of asks, and each would wait for ever: "+
		"use Send for one of them", sharding.ErrUnavailable, cycle, c.kind, c.id)
}

// outermost does something, and then all that has come of it, unless the caller does that.
func (s *System) outermost(do func()) {
	s.depth++
	defer func() { s.depth-- }()
	do()
	for s.depth == 1 && len(s.waiting) > 0 {
		next := s.waiting[0]
		s.waiting = s.waiting[1:]
		next()
	}
	if s.depth == 1 && s.fault.outdated { // the upgrade ends
		s.fault.outdated = false
		panic(keeper.Crash{})
	}
}

func (s *System) ask(ctx context.Context, t sharding.TypeName, id string, payload []byte) ([]byte, error) {
	if s.happens(lost) {
		return nil, errUnknown
	}
	c := s.cell(name{t, id})
	if err := s.waits(c); err != nil {
		return nil, err
	}
	in := sharding.Incoming{Payload: payload, Context: c.context(ctx, true)}
	out := s.handle(c, in)
	_, seq := in.Context.Command()
	if (seq != 0 || keeper.HasFormat(payload, keeper.FormatBatch)) && s.happens(doubled) {
		out = s.handle(c, in)
	}
	return out.Reply, out.Err
}

// handle has an entity handle something, keeps what it wants to keep, and lets the rest leave.
func (s *System) handle(c *cell, in sharding.Incoming) sharding.Outcome {
	s.t.Helper()
	const alarmsFirst = 64 // as on a node
	for n, away := 0, in.Payload != nil && c.entity == nil; away && n < alarmsFirst && c.load().AlarmDue(s.now); n++ {
		s.handle(c, sharding.Incoming{})
	}
	e := c.load()
	isCommand := len(in.Payload) > 0 && in.Payload[0] <= byte(sharding.FormatJSON)
	if err := e.Unreadable(); err != nil && isCommand {
		s.t.Fatalf("%s/%s: %v", c.kind, c.id, err)
	}
	if in.Context == nil {
		in.Context = c.context(context.Background(), false)
	}
	in.Now, in.System = s.now, s
	s.turns = append(s.turns, c)
	out := e.Handle(in)
	s.turns = s.turns[:len(s.turns)-1]
	if len(out.Rows) > 0 {
		s.crashIf(crashBefore)
	}
	c.commit(out)
	s.crashIf(crashAfter)
	if len(out.Rows) > 0 {
		if !s.fault.asking { // a client must not retry after RetryFor
			s.crashIf(outage)
		}
	}
	if e.Clearing() { // on a node, callers would retry until that ends
		s.waiting = append(s.waiting, func() { s.handle(c, sharding.Incoming{}) })
	}
	for _, m := range out.Tells {
		s.tell(m)
	}
	for _, start := range out.Start {
		s.waiting = append(s.waiting, func() {
			ended := &sharding.Ended{Number: start.Number}
			ended.Reply, ended.Err = c.attempt(start)
			if s.happens(lost) {
				ended.Reply, ended.Err = nil, errUnknown
			}
			s.handle(c, sharding.Incoming{Ended: ended})
		})
	}
	return out
}
