// Package search looks for histories of a cluster in which a strategy does harm. It generates each from a seed, plays
// it on the real coordinator, and shrinks it if it has a finding. Package judge defines the findings.
//
// A history is always played from its scenario text, so the saved file reproduces exactly what was found.
package search

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/host/harness/scenario"
	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/internal/simulator/judge"
	"github.com/droverhq/drover/pluginapi"
)

// The defaults of Options.
const (
	DefaultHistories = 80
	DefaultMaxShards = 10_000
	DefaultMaxNodes  = 50
)

// Options say what to search.
type Options struct {
	Seed      uint64 // of the first history; the others have the following ones
	Histories int
	MaxShards int // the largest type that the strategy is meant for
	MaxNodes  int // likewise the largest cluster; at least DefaultMaxNodes
	Allow     []finding.Name
	// Config, if it is not nil, is the only configuration. Otherwise those of the scenarios are tried too.
	Config pluginapi.Config
	// Scenarios supply configurations, the labels of nodes, and further allowed findings.
	Scenarios []*scenario.Scenario
	// OnGoal, if it is set, gets a summary of the goal, if the strategy states one.
	OnGoal func(summary string)
}

// Result is a finding with the shortest history that was found for it.
type Result struct {
	finding.Finding
	Seed     uint64   `json:"seed"`
	History  []string `json:"history"`  // the cluster, and then each step, for people
	Scenario string   `json:"scenario"` // a file that fails until the strategy is fixed

	HasConfig bool `json:"-"` // the history configures the strategy
	OfPolicy  bool `json:"-"` // the strategy states terms, so its author does not write its decisions
}

// String explains the result in several lines.
func (r *Result) String() string {
	return fmt.Sprintf("%s\n      %s\n      expected: %s\n      seed:     %d", r.Finding,
		strings.Join(r.History, "\n      "), judge.Expected(r.Name, r.OfPolicy), r.Seed)
}

// ErrNoConfig says that there was nothing to search.
var ErrNoConfig = errors.New("the strategy accepts none of the configurations, so no history can be played")

type searcher struct {
	ctx      context.Context
	strategy *lab.Strategy
}

// Run returns the first finding of each name. The same options and the same strategy give the same results.
func Run(ctx context.Context, strategy *lab.Strategy, o Options) (results []*Result, err error) {
	s := &searcher{ctx: ctx, strategy: strategy}
	profiles, err := s.profiles(&o)
	if err != nil {
		return nil, err
	}
	var known []finding.Name
	goals := make([]goalSummary, len(profiles))
	for next, total := 0, cmp.Or(o.Histories, DefaultHistories); next < total; next += batchSize {
		batch := make([]attempt, min(batchSize, total-next))
		for k := range batch {
			batch[k].seed = o.Seed + uint64(next+k)
			batch[k].history, err = s.historyOf(batch[k].seed, profiles, &o)
			if err != nil {
				return results, err
			}
		}
		s.playAll(batch, known)
		for _, a := range batch {
			if a.err != nil {
				return results, fmt.Errorf("history of seed %d: %w", a.seed, a.err)
			}
			goals[slices.Index(profiles, a.history.profile)].add(a.goal)
			for _, hit := range a.hits {
				if !slices.Contains(known, hit.Name) {
					results, known = append(results, s.resultOf(hit, a.seed)), append(known, hit.Name)
				}
			}
		}
	}
	if o.OnGoal != nil && goals[0].stated {
		o.OnGoal(summarize(profiles, goals))
	}
	slices.SortFunc(results, func(a, b *Result) int {
		return slices.Index(finding.Names(), a.Name) - slices.Index(finding.Names(), b.Name)
	})
	return results, ctx.Err()
}

// historyOf generates the history of a seed. Every fifth has another configuration than the first.
func (s *searcher) historyOf(seed uint64, profiles []*profile, o *Options) (*history, error) {
	p := profiles[0]
	if seed%5 == 1 && len(profiles) > 1 {
		p = profiles[1+seed/5%uint64(len(profiles)-1)]
	}
	if err := s.probe(p); err != nil {
		return nil, err
	}
	h := generate(seed, p, o)
	h.disturbMetrics(seed)
	if p.requires { // a cluster refuses such a policy for a type with standbys
		h.standbys = 0
	}
	return h, s.fillToLimits(h, seed)
}

// batchSize is how many histories are played together. It is fixed, so that results do not depend on the machine.
const batchSize = 20

// attempt is one history and its outcome.
type attempt struct {
	seed    uint64
	history *history
	outcome
}

// outcome is what a play has shown.
type outcome struct {
	hits []hit
	goal goalSummary
	work int // an estimate of its cost
	err  error
}

// hit is a finding, and its history without the later steps.
type hit struct {
	finding.Finding
	history *history
}

// playAll uses all processors for a module. A native strategy need not be safe for that.
func (s *searcher) playAll(batch []attempt, ignored []finding.Name) {
	workers := runtime.GOMAXPROCS(0)
	if s.strategy.Native() {
		workers = 1
	}
	var wg sync.WaitGroup
	running := make(chan struct{}, workers)
	for k := range batch {
		running <- struct{}{}
		wg.Go(func() {
			defer func() { <-running }()
			batch[k].outcome = s.play(batch[k].history, ignored)
		})
	}
	wg.Wait()
}

func (s *searcher) resultOf(found hit, seed uint64) *Result {
	h, f := s.shrink(found.history, found.Finding)
	text := h.scenario(string(f.Name), fmt.Sprintf("Found by drover strategy test with seed %d.", seed))
	return &Result{f, seed, h.describe(), text, len(h.settings) > 0, found.history.profile.isPolicy}
}

// play ends with the first finding that is neither allowed, ignored nor advisory.
func (s *searcher) play(h *history, ignored []finding.Name) (out outcome) {
	parsed, err := scenario.Parse("history", []byte(h.scenario("history", "")))
	if err != nil {
		return outcome{err: err}
	}
	one, steps := parsed[0], parsed[0].Steps
	for k := range steps {
		settle := steps[k].Play.Settle
		for _, name := range ignored {
			settle.Allow = append(settle.Allow, string(name))
		}
		one.Steps = steps[k : k+1]
		run, err := one.Play(s.ctx, s.strategy)
		if err != nil {
			out.err = err
			return out
		}
		out.work += len(run.Rounds) * (100 + h.shards + 20*len(h.nodes))
		out.goal.observe(run)
		for i, f := range slices.Concat(run.Warnings, run.Findings[:min(len(run.Findings), 1)]) {
			found := finding.Finding{Name: finding.Name(f.Name), Detail: f.Detail, Advisory: i < len(run.Warnings)}
			prefix := *h
			prefix.steps, prefix.smallTypes = h.steps[:k+1], found.Name == finding.StackedTypes
			out.hits = append(out.hits, hit{found, &prefix})
		}
		unsettled := run.Settled < 0 && h.rounds == 0
		if len(run.Findings) > 0 || run.Failed() != nil || unsettled { // later steps would only show the consequences
			break
		}
		one.Cluster = run.End
	}
	return out
}
