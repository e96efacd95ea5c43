package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/entity/builtin"
	"github.com/droverhq/drover/node"
	"github.com/droverhq/drover/sharding"
)

// pebble is a small message of the caller's own type, and its answer. One without weight asks how many were handled.
type pebble struct{ Weight int64 }

// handled counts the messages that the entities of this process have handled, whichever side they are of.
var handled atomic.Int64

// scale is an entity that does next to nothing.
type scale struct{ total int64 }

// Receive implements sharding.Entity.
func (s *scale) Receive(_ sharding.Context, p pebble) (pebble, error) {
	if p.Weight == 0 {
		return pebble{handled.Load()}, nil
	}
	handled.Add(1)
	s.total += p.Weight
	return pebble{s.total}, nil
}

type scaleRef = sharding.Ref[pebble, pebble]

// scales are Drover's entities, wherever they are.
type scales struct {
	refs  []scaleRef
	meter scaleRef
	here  bool // they are in this process
}

// most is the largest number of entities of a load.
const most = 10_000

// askTimeout is what both sides allow an ask.
const askTimeout = 10 * time.Second

// counters are the built-in ones. They keep their values, wherever the node's file says.
type counters struct{ node *node.Node }

const allCounters = durable.Type[builtin.CounterState]("counter")

// counterID names a counter, for callers in Go and over HTTP alike.
func counterID(entity int) string { return fmt.Sprint("x-", entity) }

func (c *counters) ask(_, entity int) error {
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	_, err := builtin.CounterAdd.Ask(ctx, c.node, allCounters.Ref(counterID(entity)), 1)
	return err
}

func (c *counters) tell(int) error          { return errors.ErrUnsupported }
func (c *counters) handled() (int64, error) { return 0, errors.ErrUnsupported }

// startDrover runs a node as a Go program embeds it. It is reached by its gossip address and, after a space, by that
// of its HTTP.
func startDrover(s settings) (target, string, func() error, error) {
	kind := sharding.NewKind("scale", func(sharding.Context) sharding.Entity[pebble, pebble] {
		return &scale{}
	}, sharding.Options[pebble, pebble]{})
	cfg, err := node.LoadConfig(s.Config, nil, kind)
	if err != nil {
		return nil, "", nil, err
	}
	started := make(chan node.Addresses, 1)
	n, err := node.New(cfg, node.Options{
		Logger:  slog.New(slog.DiscardHandler),
		Started: func(a node.Addresses) { started <- a },
	}, kind)
	if err != nil {
		return nil, "", nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- n.Run(ctx) }()
	stop := func() error { cancel(); return <-ended }

	all := sharding.RegionOf[pebble, pebble](n, "scale", nil, sharding.Options[pebble, pebble]{})
	some := &scales{refs: make([]scaleRef, most), meter: all.Entity("meter"), here: slices.Contains(cfg.Roles, "host")}
	for i := range some.refs {
		some.refs[i] = all.Entity(fmt.Sprint("scale-", i))
	}
	to := target(some)
	if s.Counters {
		to = &counters{n}
	}
	select {
	case a := <-started:
		return to, a.Gossip + " " + a.HTTP, stop, nil
	case err := <-ended:
		cancel()
		return nil, "", nil, errors.Join(errors.New("the node has ended"), err)
	}
}

func (s *scales) ask(_, entity int) error {
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	_, err := s.refs[entity].Ask(ctx, pebble{1})
	return err
}

func (s *scales) tell(entity int) error { return s.refs[entity].Tell(pebble{1}) }

func (s *scales) handled() (int64, error) {
	if s.here {
		return handled.Load(), nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	p, err := s.meter.Ask(ctx, pebble{})
	return p.Weight, err
}
