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
	"slices"
	"strings"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/host/harness/scenario"
	"github.com/droverhq/drover/internal/strategy/finding"
	"github.com/droverhq/drover/pluginapi"
)

// The defaults of Options.
const (
	DefaultHistories = 48
	DefaultMaxShards = 10_000
)

// Options say what to search.
type Options struct {
	Seed      uint64 // of the first history; the others have the following ones
	Histories int
	MaxShards int // the largest type that the strategy is meant for
	Allow     []finding.Name
	// Config, if it is not nil, is the only configuration. Otherwise those of the scenarios are tried too.
	Config pluginapi.Config
	// Scenarios supply configurations, the labels of nodes, and further allowed findings.
	Scenarios []*scenario.Scenario
}

// Result is a finding with the shortest history that was found for it.
type Result struct {
	finding.Finding
	Seed     uint64   `json:"seed"`
	History  []string `json:"history"`  // the cluster, and then each step, for people
	Scenario string   `json:"scenario"` // a file that fails until the strategy is fixed
}

// String explains the result in several lines.
func (r *Result) String() string {
	return fmt.Sprintf("%s\n      %s\n      expected: %s\n      seed:     %d", r.Finding,
		strings.Join(r.History, "\n      "), r.Name.Expected(), r.Seed)
}

// ErrNoConfig says that there was nothing to search.
var ErrNoConfig = errors.New("the strategy accepts none of the configurations, so no history can be played")

type searcher struct {
	ctx      context.Context
	strategy *lab.Strategy
	work     int // an estimate of what all plays have cost
}

// Run returns the first finding of each name. The same options and the same strategy give the same results.
func Run(ctx context.Context, strategy *lab.Strategy, o Options) (results []*Result, err error) {
	s := &searcher{ctx: ctx, strategy: strategy}
	profiles, err := s.profiles(&o)
	if err != nil {
		return nil, err
	}
	var known []finding.Name
	for k := range cmp.Or(o.Histories, DefaultHistories) {
		seed, p := o.Seed+uint64(k), profiles[0]
		if seed%5 < 2 && len(profiles) > 1 {
			p = profiles[1+(seed/5+seed%5)%uint64(len(profiles)-1)]
		}
		if err := s.probe(p); err != nil {
			return nil, err
		}
		h := generate(seed, p, cmp.Or(o.MaxShards, DefaultMaxShards))
		f, err := s.play(h, known)
		if err != nil {
			return nil, fmt.Errorf("history of seed %d: %w", seed, err)
		}
		if f == nil {
			continue
		}
		h, f = s.shrink(h, f)
		comment := fmt.Sprintf("Found by drover strategy test with seed %d.", seed)
		results = append(results, &Result{*f, seed, h.describe(), h.scenario(string(f.Name), comment)})
		known = append(known, f.Name)
	}
	slices.SortFunc(results, func(a, b *Result) int {
		return slices.Index(finding.Names(), a.Name) - slices.Index(finding.Names(), b.Name)
	})
	return results, ctx.Err()
}

// play returns the first finding that is neither allowed nor ignored, and drops the steps after it.
func (s *searcher) play(h *history, ignored []finding.Name) (*finding.Finding, error) {
	parsed, err := scenario.Parse("history", []byte(h.scenario("history", "")))
	if err != nil {
		return nil, err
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
			return nil, err
		}
		s.work += len(run.Rounds) * (100 + h.shards + 20*len(h.nodes))
		if len(run.Findings) > 0 {
			h.steps = h.steps[:k+1]
			return &finding.Finding{Name: finding.Name(run.Findings[0].Name), Detail: run.Findings[0].Detail}, nil
		}
		if run.Failed() != nil || run.Settled < 0 && h.rounds == 0 { // later steps would only show the consequences
			break
		}
		one.Cluster = run.End
	}
	return nil, nil
}
