package coordinator

import (
	"fmt"

	"github.com/droverhq/drover/internal/placement/load"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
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
	// adviceAge is the seconds that a new owner needs to find a shard's hot entities. Only its rate survives a move.
	adviceAge = 60
)

// SplitAdvice says why the shards of a type are too few or too large to balance, and what to do. It is empty if they
// are not. Only the leader knows the loads.
func (m *Machine) SplitAdvice(name sharding.TypeName) string {
	s, hosts := m.state, 0
	t := s.Type(name)
	if t == nil || t.IsDoubling() {
		return ""
	}
	for _, n := range s.Slots() {
		if t.Node(n).Eligible() {
			hosts++
		}
	}
	goal := 2 * t.NumShards()
	for int(goal) < shardsPerHost*hosts {
		goal *= 2
	}
	if hosts < 2 || goal > sharding.MaxShards {
		return ""
	}
	command := fmt.Sprintf("split the shards with drover cluster reshard %s --shards %d", name, goal)
	if leading := t.LeadingType(); leading != nil { // the halves of a shard would stay together
		command += fmt.Sprintf(", and then those of %s, which it follows", leading.Name())
	}

	hottest, rate, allRates := m.largest(t, func(l load.Shard) float64 { return float64(l.Fast) / 1000 })
	if allRates >= adviceRate && rate > overShare*allRates/float64(hosts) {
		what := fmt.Sprintf("shard %d of %s has %.0f%% of the traffic, more than the share of one of %d nodes",
			hottest, name, 100*rate/allRates, hosts)
		if l := m.loads.Node(s.MemberAt(t.Owner(hottest))); l != nil {
			if id, own := hottestOf(l.Hottest, t, hottest); own > rate/2 {
				return fmt.Sprintf("%s; entity %.100q gets most of it, so a split will not help: spread its work "+
					"over several entities", what, id)
			}
			if key, own := hottestOf(l.HottestKeys, t, hottest); own > rate/2 {
				return fmt.Sprintf("%s; the shard key %.100q gets most of it, and a key cannot be split: give it a "+
					"node of its own with drover shard pin, or spread its entities over several keys", what, key)
			}
		}
		// Age counts up to the last entry, and a cluster whose rebalancing is paused may write none.
		age := int64(m.loads.Shard(t, hottest).Age) + max(m.wall-s.Now(), 0)/1000
		if t.Epoch(hottest) > s.BaseEpoch()+1 && age < adviceAge {
			return what + "; its owner is new, so check in a minute whether a split would help"
		}
		return what + ": " + command
	}
	biggest, size, allSizes := m.largest(t, func(l load.Shard) float64 { return float64(l.Bytes) })
	switch {
	case int(t.NumShards()) < hosts:
		return fmt.Sprintf("%s has fewer shards than the %d nodes that host it: %s", name, hosts, command)
	case allSizes >= adviceBytes && size > overShare*allSizes/float64(hosts):
		return fmt.Sprintf("shard %d of %s has %.0f%% of the state, more than the share of one of %d nodes: %s",
			biggest, name, 100*size/allSizes, hosts, command)
	}
	return ""
}

// largest returns the shard with the highest figure, that figure, and the sum over all shards.
func (m *Machine) largest(t *metadata.Type, figure func(load.Shard) float64) (shard uint32, most, sum float64) {
	for i := range t.NumShards() {
		v := figure(m.loads.Shard(t, i))
		sum += v
		if v > most {
			shard, most = i, v
		}
	}
	return shard, most, sum
}

// hottestOf returns the first entity or key of a shard in a node's report, and its messages a second.
func hottestOf(reported []protocol.EntityLoad, t *metadata.Type, shard uint32) (id string, rate float64) {
	for _, e := range reported {
		if e.Type == t.Name() && uint32(e.Shard) == shard {
			return string(e.ID), float64(e.Rate) / 1000
		}
	}
	return "", 0
}
