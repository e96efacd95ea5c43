package admin

import (
	"context"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/internal/strategy/swap"
	"github.com/droverhq/drover/sharding"
)

// strategyAPI translates between the HTTP types and those of package swap.
type strategyAPI struct{ strategies *swap.Service }

func (a *strategyAPI) register(s *httpapi.Server) {
	httpapi.Handle(s, spec.Strategies, httpapi.NoRequest(a.Strategies))
	httpapi.Handle(s, spec.Promote, a.Promote)
	httpapi.Handle(s, spec.Rollback, a.Rollback)
	httpapi.Handle(s, spec.EndShadow, func(ctx context.Context, r spec.TypeRequest) (spec.StrategyView, error) {
		return a.EndShadow(ctx, r.Type)
	})
}

// Strategies lists the strategies, by type.
func (a *strategyAPI) Strategies(ctx context.Context) (spec.StrategiesView, error) {
	all, err := a.strategies.All(ctx)
	if err != nil {
		return spec.StrategiesView{}, err
	}
	view := spec.StrategiesView{Strategies: []spec.StrategyView{}}
	for _, s := range all {
		view.Strategies = append(view.Strategies, strategyView(s))
	}
	return view, nil
}

func (a *strategyAPI) Swap(ctx context.Context, r httpapi.SwapRequest) (spec.SwapView, error) {
	now, odd, err := a.strategies.Swap(ctx, swap.Request{
		Type:       r.Type,
		Module:     r.Module,
		Digest:     r.Digest,
		Source:     r.Source,
		Config:     r.Config,
		Limits:     (*swap.Limits)(r.Limits),
		Shadow:     r.Shadow,
		Force:      r.Force,
		Signatures: r.Signatures,
	})
	return spec.SwapView{StrategyView: strategyView(now), Warnings: odd}, err
}

func (a *strategyAPI) Promote(ctx context.Context, r spec.ChangeBody) (spec.SwapView, error) {
	now, warnings, err := a.strategies.Promote(ctx, selectionOf(r))
	return spec.SwapView{StrategyView: strategyView(now), Warnings: warnings}, err
}

func (a *strategyAPI) Rollback(ctx context.Context, r spec.ChangeBody) (spec.StrategyView, error) {
	now, err := a.strategies.Rollback(ctx, selectionOf(r))
	return strategyView(now), err
}

func selectionOf(r spec.ChangeBody) swap.Selection {
	return swap.Selection{Type: r.Type, Digest: r.Expected(), Revision: r.Revision, Force: r.Force}
}

func (a *strategyAPI) EndShadow(ctx context.Context, t sharding.TypeName) (spec.StrategyView, error) {
	now, err := a.strategies.EndShadow(ctx, t)
	return strategyView(now), err
}

// strategyView converts the status of a type's strategy for HTTP.
func strategyView(s swap.Status) spec.StrategyView {
	v := spec.StrategyView{
		Type:     s.Type,
		Revision: s.Revision(),
		Name:     s.Name,
		Digest:   digestText(s.Spec.Digest),
		Source:   swap.SourceOf(s.Spec.Source, s.Spec.Digest),
		State:    spec.StrategyState(s.State),
		Calls:    s.Calls,
		Failures: s.Failures,
		Fuel:     spec.FuelView{Last: s.LastFuel, P99: s.P99Fuel, Limit: s.FuelLimit(s.Spec)},
		Time:     spec.TimeView{Last: s.LastMicros, P99: s.P99Micros, Limit: uint64(s.Spec.Budget) * 1000},
		Shadow:   shadowView(&s),
		Worked:   s.Worked,
		Idle:     s.Idle,
		Drift:    driftView(s.Drift),
		Config:   configView(s.Spec.Config),
	}
	v.MemoryLimit = s.Spec.Memory
	for _, f := range s.Findings {
		v.Findings = append(v.Findings, spec.StrategyFindingView{Name: string(f.Name), Detail: f.Detail})
	}
	if g := s.Goal; g != nil {
		v.Goal = &spec.GoalView{
			Summary: g.String(), Measure: g.Measure, Distance: g.Distance, Shares: g.Shares, Uneven: g.Uneven,
			Violations: g.Violations, Error: g.Error, AgeSeconds: int(s.GoalAge.Seconds()),
		}
		switch {
		case slices.ContainsFunc(s.Findings, func(f finding.Finding) bool { return f.Name == finding.FailedCall }):
			v.Goal.Summary = "unknown while calls fail; " + s.GoalAge.Round(time.Second).String() + " ago: " +
				v.Goal.Summary
		case s.GoalAge > time.Minute:
			v.Goal.Summary += " (at the last rebalance, " + s.GoalAge.Round(time.Second).String() + " ago)"
		}
	}
	for _, r := range s.Rejected {
		v.Rejected = append(v.Rejected, spec.RejectedFileView(r))
	}
	if f := s.Failure; f != nil {
		v.LastFailure = failureView(f)
	}
	if p := s.Previous; p.Digest != [32]byte{} {
		v.Previous = &spec.PreviousView{Digest: digestText(p.Digest), Source: swap.SourceOf(p.Source, p.Digest)}
	}
	return v
}

func shadowView(of *swap.Status) *spec.ShadowView {
	s := of.Shadow
	if s == nil {
		return nil
	}
	v := &spec.ShadowView{
		Name:     s.Name,
		Digest:   digestText(s.Spec.Digest),
		Source:   swap.SourceOf(s.Spec.Source, s.Spec.Digest),
		State:    spec.ShadowState(s.State),
		Set:      timeText(time.UnixMilli(s.Set)),
		Calls:    s.Calls,
		Failures: s.Failures,
		Skipped:  s.Skipped,
		Compared: s.Compared,
		Differed: s.Differed,
		Agreed:   s.Agreed,
		Moves:    spec.BothCounts{Active: s.Moves[0], Shadow: s.Moves[1]},
		Fuel:     spec.FuelView{Last: s.LastFuel, P99: s.P99Fuel, Limit: of.FuelLimit(s.Spec)},
		Time:     spec.TimeView{Last: s.LastMicros, P99: s.P99Micros, Limit: uint64(s.Spec.Budget) * 1000},
	}
	if s.Since != 0 {
		since := timeText(time.Unix(0, s.Since))
		v.Since = &since
	}
	if f := s.Failure; f != nil {
		v.LastFailure = failureView(f)
	}
	if c := s.Last; c != nil {
		v.Last = &spec.DifferenceView{
			Op:     c.Op.String(),
			At:     timeText(time.Unix(0, c.At)),
			Active: movesView(c.Moves[0]),
			Shadow: movesView(c.Moves[1]),
			Counts: spec.BothCounts{Active: uint64(c.Count[0]), Shadow: uint64(c.Count[1])},
		}
		if only := c.Standbys; only != nil {
			v.Last.Standbys = &spec.StandbyDifferenceView{Active: movesView(only[0]), Shadow: movesView(only[1])}
		}
	}
	return v
}

func movesView(moves []swap.Move) []spec.MoveView {
	out := make([]spec.MoveView, 0, len(moves))
	for _, m := range moves {
		out = append(out, spec.MoveView{
			Shard:  sharding.ShardID(m.Shard),
			Name:   m.Name,
			From:   sharding.NodeID(m.From),
			To:     sharding.NodeID(m.To),
			Reason: strings.ToValidUTF8(string(m.Reason), "\ufffd"),
		})
	}
	return out
}

func driftView(list []swap.Drift) []spec.DriftView {
	out := []spec.DriftView{}
	for _, d := range list {
		v := spec.DriftView{Node: d.Node, Source: swap.SourceOf(d.Source, d.Digest), Digest: d.Digest.String()}
		for _, part := range d.Differs {
			v.Differs = append(v.Differs, part.String())
		}
		out = append(out, v)
	}
	return out
}

func failureView(f *swap.Failure) *spec.FailureView {
	return &spec.FailureView{
		Digest:  digestText(f.Digest),
		Source:  swap.SourceOf(f.Source, f.Digest),
		Verdict: f.Verdict,
		Text:    strings.ToValidUTF8(string(f.Detail), "\ufffd"),
	}
}

// configDecoding decodes maps with string keys, as JSON needs.
var configDecoding = func() cbor.DecMode {
	m, err := cbor.DecOptions{DefaultMapType: reflect.TypeFor[map[string]any]()}.DecMode()
	if err != nil {
		panic(err) // constant options
	}
	return m
}()

// configView returns a strategy's configuration as JSON. It is nil if there is none, or JSON cannot express it (NaN).
func configView(config []byte) json.RawMessage {
	var table map[string]any
	if len(config) == 0 || configDecoding.Unmarshal(config, &table) != nil || len(table) == 0 {
		return nil
	}
	text, err := json.Marshal(table)
	if err != nil {
		return nil
	}
	return text
}

// sourceOfDecision returns the source of the strategy with the given digest, or "" if it is no longer known.
func sourceOfDecision(d [32]byte, v metadata.StrategyView) string {
	if d == ([32]byte{}) {
		return ""
	}
	for _, s := range append([]protocol.StrategySpec{v.Spec, v.Failed, v.Shadow.Spec}, v.Good...) {
		if s.Digest == d {
			return s.Source
		}
	}
	if s := swap.SourceOf(digest.Prefix, d); s != digest.Prefix { // one that this program carries
		return s
	}
	return ""
}

func timeText(t time.Time) string { return t.UTC().Format(time.RFC3339Nano) }

// digestText formats a digest, or returns "" for the zero digest.
func digestText(d digest.Digest) string {
	if d == (digest.Digest{}) {
		return ""
	}
	return d.String()
}
