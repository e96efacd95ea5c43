package host

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/droverhq/drover/pluginapi"
)

// A strategy may declare which parts of an input it reads. Each of its decisions then gets only those. Its goal and its
// terms still get all, and the caller's snapshot is never changed.
//
// Records serve to try other strategies too, so they keep the whole input, and a replay narrows it again. Only a large
// input is recorded as it was sent, because encoding and hashing all of it would cost more than the call.
//
// The fractions of metrics are the reverse: only a strategy that asks gets them, in any call and in its records.

const (
	// largeInput is the estimated size from which a record is partial, in bytes.
	largeInput = 1 << 20
	// wholeEvery is how often a type's rebalance is recorded with the whole input, however large it is.
	wholeEvery = time.Minute
)

// declared is what follows from a strategy's declaration.
type declared struct {
	reads      *pluginapi.Parts // nil: all
	memory     uint64           // as its inputs state it; 0 unless it has declared what it reads
	fractions  bool             // it has asked for the scaled figures of metrics
	mostShards int
	fixed      bool      // the fields above may no longer be written, because calls read them
	wholeAt    *sync.Map // has the time of each type's last large record with the whole input
}

func newDeclared() declared { return declared{wholeAt: &sync.Map{}} }

// WithoutDeclaration ignores what the strategy declares, as release v0.9.0 does.
func WithoutDeclaration() StrategyOption { return func(s *Strategy) { s.fixed = true } }

func (s *Strategy) declare(d pluginapi.Declaration) {
	if s.fixed {
		return
	}
	l := s.limits.WithDefaults()
	if d.Reads != nil && (s.wasm == nil || s.wasm.mod.search == nil) { // those of a policy follow from its terms
		s.reads, s.memory = pluginapi.PartsOf(d.Reads...), uint64(l.MemoryPages)*PageBytes
		s.fractions = slices.Contains(d.Reads, pluginapi.PartFractions)
	}
	if s.limits.Fuel == 0 && l.MemoryPages >= DefaultMemoryPages && l.Budget >= DefaultBudget {
		s.mostShards = d.MostShards
	}
}

// MostShards returns how many shards the strategy has offered to allocate in one call. It is 0 without an offer, and
// under a fuel limit of its own or with less than the default memory or budget.
func (s *Strategy) MostShards() int { return s.mostShards }

// encode fills in the input of a decision's record, and narrows sc.snap to what a replay will check the answer against.
func (s *Strategy) encode(sc *scratch) {
	rec, snap := &sc.rec, &sc.snap
	if rec.Input = sc.given; rec.Input == nil {
		s.complete(snap, sc.shards)
		var recorded *pluginapi.Parts
		if s.reads != nil && !s.recordsWhole(rec, snap) {
			recorded, rec.Partial = s.reads, true
		}
		sc.input = recorded.AppendInput(sc.input[:0], rec.Op, snap, sc.shards)
		rec.Input = sc.input
	}
	// Without a memory limit, the input is not from a host that knows declarations. A policy derives its own inputs.
	sc.narrowed = s.reads != nil && snap.Memory != 0 && !rec.Partial && s.native == nil
	if !s.fractions && snap.Load.HasFractions() { // the record is that of another strategy
		dropFractions(snap)
		sc.narrowed = s.native == nil
	}
	if sc.narrowed {
		sc.derived = s.reads.AppendInput(sc.derived[:0], rec.Op, snap, sc.shards)
	}
	*snap = s.reads.NarrowShards(snap)
}

// dropFractions leaves only the whole numbers of metrics. It does not change the caller's columns.
func dropFractions(snap *pluginapi.Snapshot) {
	if !snap.Load.HasFractions() {
		return
	}
	metrics := make([]pluginapi.ShardMetric, len(snap.Load.Metrics))
	for k, m := range snap.Load.Metrics {
		metrics[k] = pluginapi.ShardMetric{Name: m.Name, Values: m.Values}
	}
	snap.Load.Metrics = metrics
}

// Visible returns an input without the fractions of metrics, unless the strategy gets those. A strategy can only be
// held to the figures that it sees.
func (s *Strategy) Visible(in *pluginapi.Snapshot) *pluginapi.Snapshot {
	if !in.Load.HasFractions() || s.fractions {
		return in
	}
	whole := *in
	dropFractions(&whole)
	return &whole
}

// recordsWhole reports whether a record gets the whole input, and notes the time if that is large.
func (s *Strategy) recordsWhole(rec *Record, snap *pluginapi.Snapshot) bool {
	const bytesPerShard, bytesPerNode = 46, 450
	if bytesPerShard*len(snap.Owners)+bytesPerNode*len(snap.Nodes) < largeInput {
		return true
	}
	if s.recorder == nil || s.shadow || rec.Op != pluginapi.OpRebalance {
		return false
	}
	last, known := s.wholeAt.Load(rec.Type)
	if known && rec.Started.Sub(last.(time.Time)) < wholeEvery {
		return false
	}
	s.wholeAt.Store(rec.Type, rec.Started)
	return true
}

// ErrReads says that a strategy reads more than it declares.
var ErrReads = errors.New("it decides otherwise with the whole input than with the parts that it declares")

// CheckReads returns a *CallError with ErrReads if this input shows that. Its calls leave no record. One that times out
// proves nothing, nor does a whole one that fails: it may just be too large.
func (s *Strategy) CheckReads(ctx context.Context, op pluginapi.Op, snap *pluginapi.Snapshot, shards []uint32) error {
	if s.reads == nil || s.search != nil {
		return nil
	}
	call := func(reads *pluginapi.Parts) Result {
		c := *s
		c.reads, c.recorder = reads, nil
		return c.Call(ctx, op, snap, shards, 0)
	}
	whole := call(nil)
	differs := func(reads *pluginapi.Parts) bool {
		r := call(reads)
		return !errors.Is(r.Err, ErrBudget) && !bytes.Equal(r.Record.Output, whole.Record.Output)
	}
	if whole.Err != nil || !differs(s.reads) || differs(nil) { // other checks report one that is not deterministic
		return nil
	}
	all := pluginapi.PartsOf().Omitted(snap)
	needed := slices.DeleteFunc(s.reads.Omitted(snap), func(part string) bool {
		others := slices.DeleteFunc(slices.Clone(all), func(name string) bool { return name == part })
		return !differs(pluginapi.PartsOf(others...))
	})
	advice := "declare all that it reads, or nothing"
	if len(needed) > 0 {
		advice = fmt.Sprintf("add %q to its reads", needed)
	}
	return badAnswer(fmt.Errorf("%w: %s", ErrReads, advice))
}
