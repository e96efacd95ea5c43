package events

import (
	"slices"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// places remembers where the shards of a type were. The replicated state forgets a home as soon as it is lost.
type places struct {
	name  sharding.TypeName
	last  []uint32              // by shard: the number of its present or last home
	state []protocol.ShardState // by shard

	nodes   []Share // by number; the first one is nobody
	numbers map[sharding.NodeID]uint32

	moving map[sharding.ShardID]*plan
	plans  map[uint64]*plan // by the index of their entries
}

// plan gathers the moves of one decision. Each ends with an entry of its own, and an event for each of them would push
// all else out of the history.
type plan struct {
	index   uint64
	open    int
	arrived Event
}

func newPlaces(t sharding.TypeName) *places {
	return &places{
		name:    t,
		nodes:   []Share{{}},
		numbers: map[sharding.NodeID]uint32{"": 0},
		moving:  map[sharding.ShardID]*plan{},
		plans:   map[uint64]*plan{},
	}
}

func (p *places) grow(shards uint32) {
	if more := int(shards) - len(p.last); more > 0 {
		p.last, p.state = append(p.last, make([]uint32, more)...), append(p.state, make([]protocol.ShardState, more)...)
	}
}

func (p *places) restore(s *metadata.State) {
	for shard := range p.last {
		x, _ := s.Explain(p.name, sharding.ShardID(shard))
		p.last[shard] = p.number(x.Record.Source.Node)
		p.follow(x)
	}
}

func (p *places) number(node sharding.NodeID) uint32 {
	n, known := p.numbers[node]
	if !known {
		n = uint32(len(p.nodes))
		p.numbers[node], p.nodes = n, append(p.nodes, Share{Node: node})
	}
	return n
}

// shares counts the shards of each node that hosts the type.
func (p *places) shares(members []protocol.MemberRecord) (shares []Share) {
	if len(members) > mostListed {
		return nil
	}
	for _, m := range members {
		if slices.Contains(m.Hosts, p.name) {
			n := p.number(m.Member.Node)
			shares = append(shares, p.nodes[n])
		}
	}
	return slices.Compact(shares) // a node may be registered with two processes
}

func (p *places) step(x metadata.Explanation, to sharding.Member) Step {
	shard := x.Record.Shard
	return Step{Shard: shard, From: p.nodes[p.last[shard]].Node, To: to.Node, Reason: x.Reason}
}

// change says what the entry at index has done to a shard. The kind is empty if that needs no event of its own.
func (p *places) change(x metadata.Explanation, index uint64) (Kind, Step) {
	r, decidedNow := x.Record, x.Index == index
	switch {
	case x.Decision.Cause == protocol.CauseSplit && (r.Granted == index && decidedNow || r.Owner.IsZero()):
		// A reshard has events of its own, and one for each split would push all else out of the history.
	case r.Granted == index && decidedNow:
		return ShardsHomed, p.step(x, r.Owner)
	case underWay(r) && decidedNow:
		return ShardsMoving, p.step(x, r.Target)
	case p.moving[r.Shard] != nil && r.State == protocol.Homed && !underWay(r) && r.Granted != index:
		return ShardsStaying, p.step(x, r.Owner)
	case r.State == p.state[r.Shard]:
	case r.State == protocol.Fenced:
		return ShardsFenced, p.step(x, sharding.Member{})
	case p.moving[r.Shard] != nil && !decidedNow: // its plan tells how the move has ended
	case r.State == protocol.Waiting:
		return ShardsWaiting, p.step(x, sharding.Member{})
	case r.State == protocol.Unassigned:
		return ShardsFreed, p.step(x, sharding.Member{})
	}
	return "", Step{}
}

// underWay is also true of a shard that is still served while its state is copied.
func underWay(r protocol.ShardRecord) bool {
	return r.Shown() == protocol.Moving
}

// follow takes note of where a shard is now. If that ends the last move of a plan, it gives the plan's event.
func (p *places) follow(x metadata.Explanation) *Event {
	arrived := p.followMove(x)
	r := x.Record
	if was := p.state[r.Shard]; was != protocol.Unassigned && was != protocol.Waiting {
		p.nodes[p.last[r.Shard]].Shards--
	}
	if !r.Owner.IsZero() {
		p.last[r.Shard] = p.number(r.Owner.Node)
		p.nodes[p.last[r.Shard]].Shards++
	}
	p.state[r.Shard] = r.State
	return arrived
}

func (p *places) followMove(x metadata.Explanation) *Event {
	r := x.Record
	of := p.moving[r.Shard]
	if of == nil && underWay(r) {
		if p.plans[x.Index] == nil {
			p.plans[x.Index] = &plan{index: x.Index, arrived: Event{Kind: ShardsMoved, Type: p.name}}
		}
		p.moving[r.Shard] = p.plans[x.Index]
		p.plans[x.Index].open++
	}
	if of == nil || underWay(r) {
		return nil
	}

	delete(p.moving, r.Shard)
	if step := p.step(x, r.Owner); x.Index == of.index && step.From != step.To { // else something came between
		of.arrived.add(step)
		if r.State == protocol.Waiting {
			of.arrived.Kind = ShardsWaiting
		}
	}
	if of.open--; of.open > 0 {
		return nil
	}
	delete(p.plans, of.index)
	if of.arrived.Count == 0 {
		return nil
	}
	return &of.arrived
}
