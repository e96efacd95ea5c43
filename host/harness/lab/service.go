package lab

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/droverhq/drover/internal/simulator/queueing"
	"github.com/droverhq/drover/pluginapi"
)

// Service gives the nodes of a simulation a service rate, and its shards callers that wait for their replies, so that
// traffic depends on placement (docs/strategies/simulate.md). It replaces the traffic of Options.Workload, which still
// gives the shards their entities and sizes.
type Service struct {
	Rate    float64 // messages of cost 1 a second that a node of weight 100 serves
	Seed    uint64
	Callers Callers     // of the cluster's type
	Others  []OtherType // that share the nodes, and are placed by the same strategy
}

// Callers send the messages of one type.
type Callers struct {
	Count  int
	Sticky int           // how many of them stay with one shard; the others choose one for each message
	Think  time.Duration // the mean time between a reply and the caller's next message
	Cost   float64       // of a message; 0 is 1
	// Demand returns the relative popularity of each shard in a round.
	Demand func(round int) []float64
}

// OtherType is a further sharded type. If it has as many shards as the cluster, it starts with their placement, and
// otherwise without owners. It has as many standbys, and the same configuration.
type OtherType struct {
	Name     string
	Shards   int
	Callers  Callers
	Workload func(round int) (actual, reported pluginapi.ShardLoads) // as in Options
}

// Served is what the callers of all types got.
type Served struct {
	Throughput float64 `json:"throughput"` // successful replies a second
	P99        float64 `json:"p99Ms"`      // milliseconds within which 99 % of the messages were answered or failed
	Failed     float64 `json:"failed"`     // the part of the messages that failed or timed out
}

// ServedIn sums up the rounds of runs that had a Service. It returns nil if there are none.
func ServedIn(runs ...*Run) *Served {
	var all queueing.Tally
	for _, run := range runs {
		if run.tally != nil {
			all.Add(run.tally)
		}
	}
	return servedOf(&all)
}

func servedOf(t *queueing.Tally) *Served {
	if t.Seconds == 0 {
		return nil
	}
	return &Served{Throughput: math.Round(100*t.Answered/t.Seconds) / 100, P99: math.Round(1e7*t.Quantile(0.99)) / 1e4,
		Failed: math.Round(1e4*t.Failed/max(t.Answered+t.Failed, 1)) / 1e4}
}

// count adds to what the callers of a run got.
func (r *Run) count(t *queueing.Tally) {
	if r.tally == nil {
		r.tally = &queueing.Tally{}
	}
	r.tally.Add(t)
}

// health is what Slow, Fail and Mute events have done to a node. The zero value is that of a sound one.
type health struct {
	slowdown, failing float64
	muted             bool
}

func (c *Cluster) impair(e Event) {
	h := c.health[e.Node]
	switch {
	case c.node(e.Node) == pluginapi.NoTarget:
		c.fail("event %q: name a node", e)
	case e.Kind == Mute, e.Kind == Unmute:
		h.muted = e.Kind == Mute
	case e.Kind == Slow && e.Factor > 0 && !math.IsInf(e.Factor, 1):
		h.slowdown = e.Factor
	case e.Kind == Fail && e.Share >= 0 && e.Share <= 1:
		h.failing = e.Share
	default:
		c.fail("event %q: want a factor above 0, or a share between 0 and 1", e)
	}
	if c.health == nil {
		c.health = map[string]health{}
	}
	c.health[e.Node] = h
}

// checkService refuses options that the queueing model cannot play.
func (o *Options) checkService() error {
	s := o.Service
	if s == nil {
		for _, e := range o.Events {
			if e.Kind == Slow || e.Kind == Fail {
				return fmt.Errorf("event %q: it affects only callers; set Options.Service", e)
			}
		}
		return nil
	}
	if !(s.Rate > 0) {
		return fmt.Errorf("service: the rate is %v: want more than 0", s.Rate)
	}
	for _, t := range append([]OtherType{{Callers: s.Callers, Workload: o.Workload}}, s.Others...) {
		switch c := t.Callers; {
		case t.Workload == nil || c.Demand == nil:
			return errors.New("service: every type needs a Workload, and its callers a Demand")
		case c.Sticky < 0 || c.Sticky > c.Count || c.Think < 0 || !(c.Cost >= 0) || math.IsInf(c.Cost, 1):
			return errors.New("service: want callers with 0 ≤ Sticky ≤ Count, and a Think and a Cost of at least 0")
		}
	}
	return nil
}

// service connects the types of a simulation to the queueing model.
type service struct {
	*Service
	types   []*servedType // the cluster's own comes first
	nodes   map[string]*queueing.Node
	network *queueing.Network // nil before the first round
}

// servedType is one type of a service.
type servedType struct {
	queueing.Type
	service *service
	world   *world
	demand  func(round int) []float64
}

// serve gives the world of a simulation its service, and returns the worlds of all types.
func (w *world) serve() []*world {
	worlds := []*world{w}
	if w.o.Service == nil {
		return worlds
	}
	s := &service{Service: w.o.Service, nodes: map[string]*queueing.Node{}}
	add := func(w *world, c Callers) {
		w.meter.served = &servedType{service: s, world: w, demand: c.Demand,
			Type: queueing.Type{Callers: c.Count, Sticky: c.Sticky, Think: c.Think.Seconds(), Cost: cmp.Or(c.Cost, 1)}}
		s.types = append(s.types, w.meter.served)
	}
	add(w, s.Callers)
	for i := range s.Others {
		worlds = append(worlds, w.otherType(i))
		add(worlds[i+1], s.Others[i].Callers)
	}
	return worlds
}

// play lets the callers send messages for a round, gives each meter the traffic, and returns what the callers got.
func (s *service) play(round int) (*queueing.Tally, error) {
	var nodes []*queueing.Node
	present := map[string]*queueing.Node{}
	types := make([]*queueing.Type, len(s.types))
	for k, t := range s.types {
		c := t.world.c
		byIndex := make([]*queueing.Node, len(c.s.Nodes))
		for i := range c.s.Nodes {
			n := &c.s.Nodes[i]
			if n.State == pluginapi.StateAway {
				continue
			}
			if present[n.Name] == nil { // a node that leaves stays while any type has shards on it
				node, h := cmp.Or(s.nodes[n.Name], &queueing.Node{}), c.health[n.Name]
				node.Rate, node.Failing = s.Rate*float64(max(n.Weight, 1))/100/cmp.Or(h.slowdown, 1), h.failing
				present[n.Name], nodes = node, append(nodes, node)
			}
			byIndex[i] = present[n.Name]
		}
		if t.Demand = t.demand(round); len(t.Demand) != len(c.s.Owners) {
			return nil, fmt.Errorf("the demand has %d shards, the type has %d", len(t.Demand), len(c.s.Owners))
		}
		t.Owners, types[k] = make([]*queueing.Node, len(c.s.Owners)), &t.Type
		for shard, owner := range c.s.Owners {
			if owner != pluginapi.NoOwner {
				t.Owners[shard] = byIndex[owner]
			}
		}
	}
	if s.nodes = present; s.network == nil {
		s.network = queueing.New(s.Seed, types)
	}
	tally := &queueing.Tally{}
	for range roundMillis / 1000 {
		s.network.Second(nodes, tally)
	}
	for _, t := range s.types {
		t.replaceTraffic()
	}
	return tally, nil
}
