package runner

import (
	"fmt"
	"maps"
	"slices"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/placement/constraint"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
)

// A decision evaluates every term of a policy for every candidate. If that traps, the nodes at fault are found by
// bisection, and the decision is repeated without them. They stay excluded until their labels change. The leader gets
// that as one more Require, so it offers them to no call, moves their shards away, and says why.
//
// Nothing is excluded unless the terms work for some other node that takes shards. Otherwise the policy has failed.

// exclusionRule is the name of that Require.
const exclusionRule = "no trap"

// exclusions says why the terms trap for some nodes. A key is the labelsOf one node, or the sharedLabelsOf several.
type exclusions map[string]string

func sharedLabelsOf(n *pluginapi.Node) string {
	return fmt.Sprintf("%q %q %q %d", n.Zone, n.Roles, n.Tags, n.Weight)
}

// keyOf returns the key that excludes a node, or "".
func (e exclusions) keyOf(n *pluginapi.Node) string {
	if len(e) == 0 {
		return ""
	}
	for _, key := range [...]string{sharedLabelsOf(n), labelsOf(n)} {
		if e[key] != "" {
			return key
		}
	}
	return ""
}

// exclusionsIn returns the exclusions of the nodes of an input. The caller may change the map.
func (l *loading) exclusionsIn(in *pluginapi.Snapshot) exclusions {
	stored, _ := l.excluded.Load(in.Type)
	known, _ := stored.(exclusions)
	present := exclusions{}
	for n := range in.Nodes {
		if key := known.keyOf(&in.Nodes[n]); key != "" {
			present[key] = known[key]
		}
	}
	return present
}

// decideWithoutTraps makes a decision and counts its calls. It leaves the input of the last one in a.
func (s *Strategist) decideWithoutTraps(
	l *loading, strategy *host.Strategy, a *coordinator.AskStrategy,
) host.Decision {
	actual := a.Input
	decide := func() host.Decision {
		a.Input = l.maskTraps(actual)
		d := s.decide(strategy, a)
		s.count(a, d.Calls())
		return d
	}
	d := decide()
	if isTrap(d.Err) && s.excludeTraps(l, strategy, actual) {
		return decide()
	}
	return d
}

func isTrap(err error) bool {
	verdict, failed := host.VerdictOf(err)
	return failed && verdict == host.VerdictTrap
}

// excludeTraps looks for further nodes to exclude, and reports whether it has found any.
func (s *Strategist) excludeTraps(l *loading, strategy *host.Strategy, in *pluginapi.Snapshot) bool {
	s.learnExports(l, strategy, in.Type)
	if e := l.exports.Load(); e != exportsNoRequire && e != exportsRequire {
		return false
	}
	f := trapFinder{in: in, found: l.exclusionsIn(in)}
	f.evaluate = func(part *pluginapi.Snapshot) error {
		_, err := strategy.Terms(s.ctx, part)
		return err
	}
	if !f.findWorkingNode() {
		return false
	}
	before, nodes := len(f.found), make([]int, len(in.Nodes))
	for n := range nodes {
		nodes[n] = n
	}
	f.bisect(nodes)
	if len(f.found) == before {
		return false
	}
	l.excluded.Store(in.Type, f.found)
	return true
}

// trapFinder finds the nodes of one input for which the terms trap.
type trapFinder struct {
	in       *pluginapi.Snapshot
	evaluate func(*pluginapi.Snapshot) error
	found    exclusions
	working  pluginapi.Node // one for which the terms work
	failures int            // of bisect, which stops at maxFailedCalls
}

// tryAlone evaluates all terms for one node.
func (f *trapFinder) tryAlone(n pluginapi.Node) error {
	return f.evaluate(&pluginapi.Snapshot{
		Type: f.in.Type, Nodes: []pluginapi.Node{n}, Candidates: []int{0}, Owners: []uint32{pluginapi.NoOwner},
	})
}

// findWorkingNode tries owners and candidates, one for each set of labels.
func (f *trapFinder) findWorkingNode() bool {
	counts, tried := f.in.Placement().Counts, map[string]bool{}
	for n, node := range f.in.Nodes {
		takesShards := counts[n] > 0 || f.in.IsCandidate(n)
		if !takesShards || f.found.keyOf(&node) != "" || tried[sharedLabelsOf(&node)] {
			continue
		}
		if f.tryAlone(node) == nil {
			f.working = node
			return true
		}
		if len(f.in.Nodes) > maxFailedCalls { // otherwise all are tried, in case the trap is for a name
			tried[sharedLabelsOf(&node)] = true
		}
		if len(tried) == maxFailedCalls {
			break
		}
	}
	return false
}

func (f *trapFinder) bisect(nodes []int) {
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(n int) bool { return f.found.keyOf(&f.in.Nodes[n]) != "" })
	if len(nodes) == 0 || f.failures >= maxFailedCalls {
		return
	}
	err := f.evaluate(withCandidates(f.in, nodes))
	if !isTrap(err) {
		return
	}
	f.failures++
	if len(nodes) > 1 {
		f.bisect(nodes[:len(nodes)/2])
		f.bisect(nodes[len(nodes)/2:])
		return
	}
	// If its labels alone cause the trap, the nodes that share them need no calls of their own.
	node, relabelled := &f.in.Nodes[nodes[0]], f.working
	copyLabels(&relabelled, node)
	key := labelsOf(node)
	if f.in.IsCandidate(nodes[0]) && isTrap(f.tryAlone(relabelled)) {
		key = sharedLabelsOf(node)
	}
	f.found[key] = metadata.Clip(failureOf(err).String())
}

// withExclusions adds the Require that forbids the excluded nodes to the terms of an input, which may be nil.
func (l *loading) withExclusions(terms *constraint.Terms, in *pluginapi.Snapshot) *constraint.Terms {
	if _, ever := l.excluded.Load(in.Type); !ever {
		return terms
	}
	if terms == nil && l.exports.Load() != exportsNoRequire {
		return nil
	}
	out := constraint.Terms{Status: protocol.RequireAbsent} // without exclusions, this replaces the earlier terms
	if terms != nil {
		out = *terms
	}
	excluded := l.exclusionsIn(in)
	if len(excluded) == 0 {
		return &out
	}
	rule := pluginapi.Term{Kind: pluginapi.TermRequire, Name: exclusionRule, Nodes: make([]uint64, len(in.Nodes))}
	failed := map[int]string{}
	maps.Copy(failed, out.Failed)
	for n := range in.Nodes {
		if key := excluded.keyOf(&in.Nodes[n]); key != "" {
			failed[n] = excluded[key]
		} else {
			rule.Nodes[n] = 1
		}
	}
	out.Failed = failed
	if len(out.Require) < pluginapi.MaxTerms {
		out.Require = append(slices.Clone(out.Require), rule)
	}
	return &out
}
