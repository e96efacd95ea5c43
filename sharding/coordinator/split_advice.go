package coordinator

import (
	"fmt"

	"github.com/droverhq/drover/sharding"
)

const (
	// A shard prevents balance if it has this many times the fair share of a node.
	overShare = 1.25
	// Below these totals, balance does not matter.
	adviceRate  = 100 // messages a second
	adviceBytes = 1 << 30
	// shardsPerHost is what the advice aims at.
	shardsPerHost = 8
)

// SplitAdvice says why the shards of a type are too few or too large to balance, and what to do. It is empty if they
// are not. Only the leader knows the loads.
func (m *Machine) SplitAdvice(name sharding.TypeName) string {
	s, hosts := m.state, 0
	t := s.typeAt(name)
	if t == nil || t.isDoubling() {
		return ""
	}
	for _, n := range s.members() {
		if s.node(t, n).Eligible() {
			hosts++
		}
	}
	goal := 2 * t.numShards
	for int(goal) < shardsPerHost*hosts {
		goal *= 2
	}
	if hosts < 2 || goal > sharding.MaxShards {
		return ""
	}
	command := fmt.Sprintf("split the shards with drover cluster reshard %s --shards %d", name, goal)

	hottest, rate, allRates := m.largest(t, func(l *shardLoad) float64 { return float64(l.fast) / 1000 })
	if allRates >= adviceRate && rate > overShare*allRates/float64(hosts) {
		what := fmt.Sprintf("shard %d of %s has %.0f%% of the traffic, more than the share of one of %d nodes",
			hottest, name, 100*rate/allRates, hosts)
		if id, own := m.hottestEntity(t, hottest); own > rate/2 {
			return fmt.Sprintf("%s; entity %.100q gets most of it, so a split will not help: spread its work over "+
				"several entities", what, id)
		}
		return what + ": " + command
	}
	biggest, size, allSizes := m.largest(t, func(l *shardLoad) float64 { return float64(l.bytes) })
	switch {
	case int(t.numShards) < hosts:
		return fmt.Sprintf("%s has fewer shards than the %d nodes that host it: %s", name, hosts, command)
	case allSizes >= adviceBytes && size > overShare*allSizes/float64(hosts):
		return fmt.Sprintf("shard %d of %s has %.0f%% of the state, more than the share of one of %d nodes: %s",
			biggest, name, 100*size/allSizes, hosts, command)
	}
	return ""
}

// largest returns the shard with the highest figure, that figure, and the sum over all shards.
func (m *Machine) largest(t *typeState, figure func(*shardLoad) float64) (shard uint32, most, sum float64) {
	if loads := m.loads.types[t]; loads != nil {
		for i := range loads.shards {
			v := figure(&loads.shards[i])
			if sum += v; v > most {
				shard, most = uint32(i), v
			}
		}
	}
	return shard, most, sum
}

// hottestEntity returns the entity of a shard with the most messages a second, if its owner reports one.
func (m *Machine) hottestEntity(t *typeState, shard uint32) (id string, rate float64) {
	if p := m.peers[m.state.slots[t.owner[shard]].member]; p != nil && p.load != nil {
		for _, e := range p.load.Hottest {
			if e.Type == t.name && uint32(e.Shard) == shard {
				return string(e.ID), float64(e.Rate) / 1000
			}
		}
	}
	return "", 0
}
