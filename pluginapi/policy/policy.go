// Package policy derives a strategy and its goal from a statement of what must hold, what is limited, what is preferred
// and what is balanced. See docs/strategies/policies.md.
//
// A shard goes to the node where it breaks the least important terms, and among those to the one that would be least
// full with it. With several loads, each counts by how much of it the shard has.
//
// The package imports only pluginapi. Policies in C, C++, Rust and AssemblyScript carry it as a module: see DESIGN.md.
package policy

import (
	"errors"
	"slices"
	"strings"

	"github.com/droverhq/drover/pluginapi"
)

// The loads that every type has. A text without # names a metric.
const (
	Shards  = "#shards"
	Traffic = "#traffic" // messages a second
	Bytes   = "#bytes"   // of state
)

// Policy states where shards belong. All fields are optional. Require, Limit, Spread, Prefer and Balance are in order
// of rank.
type Policy struct {
	Name string
	// Require binds every owner, even if a shard then has none. It has at most 14 rules. A cluster refuses it for a
	// type with standbys: use the type's own require there.
	Require []Rule
	// Limit has at most 4 entries, the most important first. One that all nodes together cannot meet comes last.
	// If shards fit nowhere, the excess is spread in proportion to the nodes' limits. Hard limits outrank the others.
	Limit []Limit
	// Spread has at most 4 entries, the most important first.
	Spread []Spread
	// Prefer has at most 14 rules, less one for each entry of Spread. The most important comes first.
	Prefer []Rule
	// Balance has at most 4 loads. The default is Shards.
	Balance []Load
	// Share has at most 4 entries. A node belongs to the first that it matches.
	Share []Share
	// Price returns the cost of moving a shard from s.Owners[shard] to s.Nodes[to], in any unit. The default is 1.
	Price func(s *pluginapi.Snapshot, shard uint32, to int) uint64
	// Budget is the most that the moves of one rebalance may cost, or 0 for no bound. One move is always allowed.
	Budget uint64
	// Tolerance is the percentage by which measured loads may differ. The default is 6, and the most is 50.
	Tolerance uint64
}

// Load is something to even out. While some node has capacity, one without any gets shards that have this load only for
// a higher term. So it is with all shards if it has no capacity for any load.
type Load struct {
	Of       string                         // Shards, Traffic, Bytes or the name of a metric
	Capacity func(n *pluginapi.Node) uint64 // in any unit; the default is the node's weight
}

// Limit is the most of a load that a node may hold. While no shard has a figure, a node may hold its share of the
// shards, in proportion to Most.
type Limit struct {
	Of     string                  // as in Load
	Shards func(shard uint32) bool // those that count; the default is all
	Most   func(n *pluginapi.Node) uint64
	Name   string // as in Rule
	// Hard makes a shard wait without an owner, rather than take a node over the limit.
	Hard bool
}

// Spread divides each group of shards over some failure domains, such as zones, racks or nodes. The domains' parts of a
// group differ by at most one.
type Spread struct {
	Group  func(shard uint32) uint32      // any number; by default, all shards are one group
	By     func(n *pluginapi.Node) string // the domain; by default, the node's name
	Shards func(shard uint32) bool        // those that count; the default is all
	Name   string                         // as in Rule
}

// Zone returns the zone of a node, for Spread.By.
func Zone(n *pluginapi.Node) string { return n.Zone }

// domain returns the 64-bit FNV-1a hash of a node's domain.
func (s Spread) domain(n *pluginapi.Node) uint64 {
	name, hash := n.Name, uint64(14695981039346656037)
	if s.By != nil {
		name = s.By(n)
	}
	for i := range len(name) {
		hash = (hash ^ uint64(name[i])) * 1099511628211
	}
	return hash
}

// Rule names the nodes for some shards.
type Rule struct {
	Shards func(shard uint32) bool // the default is all
	Nodes  func(n *pluginapi.Node) bool
	Name   string // for the reasons of moves and waits; optional, and at most 64 bytes
}

// Share gives some nodes together a fixed percentage of each load. The other nodes divide the rest.
type Share struct {
	Percent uint64
	Nodes   func(n *pluginapi.Node) bool
}

// Each returns a capacity or a limit that is the same for every node.
func Each(amount uint64) func(*pluginapi.Node) uint64 {
	return func(*pluginapi.Node) uint64 { return amount }
}

const maxLoads, maxRules, maxTolerance, maxName = 4, 14, 50, 64

func (p *Policy) validate() error {
	var percent uint64
	rules := slices.Concat(p.Require, p.Prefer)
	incomplete := slices.ContainsFunc(p.Balance, func(l Load) bool { return l.Of == "" }) ||
		slices.ContainsFunc(p.Limit, func(l Limit) bool { return l.Of == "" || l.Most == nil }) ||
		slices.ContainsFunc(rules, func(r Rule) bool { return r.Nodes == nil })
	for _, s := range p.Share {
		percent, incomplete = percent+min(s.Percent, 101), incomplete || s.Nodes == nil
	}
	switch {
	case max(len(p.Balance), len(p.Limit), len(p.Share)) > maxLoads || max(len(p.Require), len(p.Prefer)) > maxRules:
		return errors.New("policy: want at most 4 loads, 4 limits, 4 shares and 14 rules of each kind")
	case len(p.Spread) > maxLoads || len(p.Spread)+len(p.Prefer) > maxRules:
		return errors.New("policy: want at most 4 spreads, and at most 14 spreads and preferences together")
	case incomplete:
		return errors.New("policy: a load needs a name, a limit a name and a maximum, and a rule or share its nodes")
	case slices.ContainsFunc(p.Balance, func(l Load) bool { return isMisspelt(l.Of) }) ||
		slices.ContainsFunc(p.Limit, func(l Limit) bool { return isMisspelt(l.Of) }):
		return errors.New("policy: want the constant for shards, traffic or bytes, or a metric's name without #")
	case slices.ContainsFunc(rules, func(r Rule) bool { return len(r.Name) > maxName }) ||
		slices.ContainsFunc(p.Spread, func(s Spread) bool { return len(s.Name) > maxName }) ||
		slices.ContainsFunc(p.Limit, func(l Limit) bool { return len(l.Name) > maxName }):
		return errors.New("policy: want at most 64 bytes in the name of a rule, limit or spread")
	case percent > 100:
		return errors.New("policy: the shares add up to more than 100 percent")
	case p.Tolerance > maxTolerance:
		return errors.New("policy: want a tolerance of at most 50 percent")
	}
	return nil
}

func isMetric(of string) bool   { return of != Shards && of != Traffic && of != Bytes }
func isMisspelt(of string) bool { return isMetric(of) && strings.HasPrefix(of, "#") }

func (l Load) capacity(n *pluginapi.Node) uint64 {
	if l.Capacity != nil {
		return l.Capacity(n)
	}
	return max(n.Weight, 1)
}
