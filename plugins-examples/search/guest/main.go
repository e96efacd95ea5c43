//go:build wasip1

// Command guest is the search of package policy as a wasm module. It decides for a policy in another language, whose
// terms the host hands to it: see docs/strategies/abi.md.
package main

import (
	"errors"
	"strconv"
	"unsafe"

	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/pluginapi/policy"
)

var (
	encoded []byte        // the output of the policy's drover_terms; empty in the warm-up
	current policy.Policy // what encoded says
)

//go:wasmexport drover_terms_buffer
func exportTermsBuffer(n uint32) uint32 {
	encoded = make([]byte, n)
	return uint32(uintptr(unsafe.Pointer(unsafe.SliceData(encoded))))
}

//go:wasmimport drover price
func hostPrice(shard, to uint32) uint64

// stated is the policy that the terms of this call state.
type stated struct{}

func (stated) Policy(*policy.Config) policy.Policy { return current }

// search reads the terms before each decision.
type search struct{ derived policy.Strategy[stated] }

func (st search) Allocate(s *pluginapi.Snapshot, shards []uint32) (pluginapi.Homes, error) {
	err := read(s)
	if err != nil {
		return pluginapi.Homes{}, err
	}
	return st.derived.Allocate(s, shards)
}

func (st search) Rebalance(s *pluginapi.Snapshot) (pluginapi.Plan, error) {
	err := read(s)
	if err != nil {
		return pluginapi.Plan{}, err
	}
	return st.derived.Rebalance(s)
}

func (st search) Goal(s *pluginapi.Snapshot) (pluginapi.Goal, error) {
	err := read(s)
	if err != nil {
		return pluginapi.Goal{}, err
	}
	return st.derived.Goal(s)
}

// Reads asks for the fractions of metrics. The host derives the other parts from the terms.
func (search) Reads(pluginapi.Config) []string {
	return append(pluginapi.AllParts(), pluginapi.PartFractions)
}

// read turns the terms back into the functions of a policy.
func read(s *pluginapi.Snapshot) error {
	if len(encoded) == 0 {
		return nil
	}
	terms, err := pluginapi.DecodeTerms(encoded, s)
	if err != nil || terms == nil {
		return err
	}
	p := policy.Policy{Budget: terms.Budget, Tolerance: terms.Tolerance}
	if terms.Priced {
		p.Price = func(_ *pluginapi.Snapshot, shard uint32, to int) uint64 { return hostPrice(shard, uint32(to)) }
	}
	// Package policy passes only pointers into s.Nodes, so a node's address gives its index.
	first := uintptr(unsafe.Pointer(unsafe.SliceData(s.Nodes)))
	for _, t := range terms.List {
		figures, bits := t.Nodes, t.Shards
		figure := func(n *pluginapi.Node) uint64 {
			return figures[(uintptr(unsafe.Pointer(n))-first)/unsafe.Sizeof(*n)]
		}
		matches := func(n *pluginapi.Node) bool { return figure(n) != 0 }
		var only func(uint32) bool
		if bits != nil {
			only = func(shard uint32) bool { return bits[shard/8]>>(shard%8)&1 != 0 }
		}
		switch t.Kind {
		case pluginapi.TermRequire:
			p.Require = append(p.Require, policy.Rule{Shards: only, Nodes: matches, Name: t.Name})
		case pluginapi.TermLimit:
			p.Limit = append(p.Limit, policy.Limit{Of: t.Of, Shards: only, Most: figure, Name: t.Name, Hard: t.Hard})
		case pluginapi.TermSpread:
			spread, groups := policy.Spread{Shards: only, Name: t.Name}, t.Groups
			spread.By = func(n *pluginapi.Node) string { return strconv.FormatUint(figure(n), 16) }
			if groups != nil {
				spread.Group = func(shard uint32) uint32 { return groups[shard] }
			}
			p.Spread = append(p.Spread, spread)
		case pluginapi.TermPrefer:
			p.Prefer = append(p.Prefer, policy.Rule{Shards: only, Nodes: matches, Name: t.Name})
		case pluginapi.TermBalance:
			p.Balance = append(p.Balance, policy.Load{Of: t.Of, Capacity: figure})
		case pluginapi.TermShare:
			p.Share = append(p.Share, policy.Share{Percent: t.Percent, Nodes: matches})
		default:
			return errors.New("policy: this search knows no term of the kind " + string(t.Kind) +
				"; link the module with the release of drover that its library is from")
		}
	}
	current = p
	return nil
}

func init() { pluginapi.Register(search{}) }

func main() {}
