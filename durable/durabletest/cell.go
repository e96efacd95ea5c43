package durabletest

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"runtime/debug"
	"time"

	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

type name struct {
	kind sharding.TypeName
	id   string
}

func (n name) compare(o name) int {
	return cmp.Or(cmp.Compare(n.kind, o.kind), cmp.Compare(n.id, o.id))
}

// entity is an entity of package durable, with the methods that it has for the test kit.
type entity interface {
	keeper.Keeper
	State() (any, error)
	Stored() (same bool, err error)
	Pending() bool
	Clearing() bool
	NextAlarm() time.Time
}

// cell hosts one entity: it has its rows, and what a node would know about it.
type cell struct {
	name
	keeper.Table
	keeper.Defaults
	system  *System
	entity  entity    // nil: not in memory
	due     time.Time // zero: it is not in System.due
	open    bool      // it is due at once after a restart
	pending bool      // it has an unfinished Send, effect or answer
	alarm   time.Time // the earliest
	unsaved bool
	failed  map[string]failure // by what has failed
}

// failure is the latest of something that an entity does by itself.
type failure struct {
	sharding.Failure
	at time.Time
}

// Generation implements keeper.Host, as do the following methods.
func (c *cell) Generation() uint64 { return c.system.run }
func (c *cell) Audits() bool       { return true }
func (c *cell) Unsaved()           { c.unsaved = true }

func (c *cell) Outdated() bool {
	f := &c.system.fault
	f.outdated = c.system.happens(olderRelease) || f.outdated
	return f.outdated
}

func (c *cell) Panicked(value any, stack []byte) {
	c.system.t.Logf("%s/%s panicked: %v\n%s", c.kind, c.id, value, stack)
}

// load returns the entity, and reads it if it is not in memory.
func (c *cell) load() entity {
	if c.entity == nil {
		c.entity = c.system.kinds[c.kind].NewKeeper().(entity)
		if err := c.entity.Load(c.context(context.Background(), false), c); err != nil {
			c.system.t.Fatalf("%s/%s: %v", c.kind, c.id, err)
		}
	}
	return c.entity
}

// commit stores the rows of an outcome, and checks that the state in memory is the stored one.
func (c *cell) commit(out sharding.Outcome) {
	t := c.system.t
	t.Helper()
	for _, r := range out.Rows {
		c.Write(r)
	}
	due, open := c.entity.Due()
	if at := c.entity.Expires(); at != 0 && (due.IsZero() || at < due.UnixNano()) {
		due = time.Unix(0, at)
	}
	c.schedule(due)
	c.open, c.pending, c.alarm = open, c.entity.Pending(), c.entity.NextAlarm()
	c.note(out.Failed)
	switch same, err := c.entity.Stored(); {
	case err != nil:
		t.Fatalf("%s/%s has kept what it cannot read back: %v", c.kind, c.id, err)
	case !same || c.unsaved:
		t.Fatalf("%s/%s has a state in memory that it has not kept: a command made with Read has changed it, or "+
			"one of a kind with events has changed it without an event", c.kind, c.id)
	}
	if out.Reload {
		c.entity = nil
	}
}

func (c *cell) schedule(due time.Time) {
	c.system.due.Delete(c)
	if c.due = due.UTC(); !due.IsZero() {
		c.system.due.ReplaceOrInsert(c)
	}
}

// note remembers what an entity has failed with; nil: nothing.
func (c *cell) note(f *sharding.Failure) {
	if f == nil {
		return
	}
	what := fmt.Sprintf("%q", f.Name)
	if f.To != "" {
		what += " to " + f.To
	}
	what += " (" + f.What + ")"
	if c.failed == nil {
		c.failed = map[string]failure{}
	}
	c.failed[what] = failure{*f, c.system.now}
}

// attempt runs a delivery or an effect. An effect that panics has failed, as on a node.
func (c *cell) attempt(start sharding.Start) (reply []byte, err error) {
	if start.Effect != "" {
		defer func() {
			switch p := recover(); p.(type) {
			case nil:
			case keeper.Crash:
				panic(p)
			default:
				c.Panicked(p, debug.Stack())
				reply, err = nil, fmt.Errorf("panic: %v", p)
			}
		}()
	}
	return start.Do(context.Background(), c.system)
}

// entityContext is the context of a message. As on a node, what a turn asks does not inherit the caller's key.
type entityContext struct {
	context.Context
	cell   *cell
	isAsk  bool
	client sharding.Incarnation
	seq    uint64
}

func (c *cell) context(caller context.Context, isAsk bool) sharding.Context {
	x := &entityContext{Context: sharding.WithCommand(caller, sharding.Incarnation{}, 0), cell: c, isAsk: isAsk}
	x.client, x.seq = sharding.CommandOf(caller)
	return x
}

func (x *entityContext) ID() string                              { return x.cell.id }
func (x *entityContext) Type() sharding.TypeName                 { return x.cell.kind }
func (x *entityContext) Shard() sharding.ShardID                 { return 0 }
func (x *entityContext) Epoch() sharding.Epoch                   { return 1 }
func (x *entityContext) Command() (sharding.Incarnation, uint64) { return x.client, x.seq }
func (x *entityContext) IsAsk() bool                             { return x.isAsk }
func (x *entityContext) Later() func(any, error)                 { return func(any, error) {} }
func (x *entityContext) StopSelf()                               {}
func (x *entityContext) Logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(x.cell.system.t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
}
