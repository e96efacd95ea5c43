package swap

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
)

// A node proposes only the keys that differ from its previous files (datadir.PreviousConfig). All other parts of the
// active strategy stay, so that an edit of one limit does not undo a swap.

// The keys of a strategy in the previous configuration.
const (
	keyModule       = "module"
	keyConfig       = "config"
	keyFuel         = "fuel"
	keyBudget       = "budget"
	keyMemory       = "memory"
	keyMaxFailures  = "max_failures"
	keyMovesPerPass = "moves_per_pass"
)

// section names the type's strategy in the previous configuration.
func (f *filed) section() string { return "type." + f.entry.Name + ".strategy" }

// valuesOf returns the keys of a file's strategy. An upgrade changes none: a built-in module goes by its name and its
// pin, and a default is left out.
func valuesOf(entry config.Type, spec protocol.StrategySpec) datadir.Values {
	values := datadir.Values{keyModule: digest.Digest(spec.Digest).String()}
	if _, isBuiltin := cutBuiltin(spec.Source); isBuiltin {
		values[keyModule] = strings.TrimSpace(spec.Source + " " + entry.Digest)
	}
	if len(spec.Config) > 0 {
		values[keyConfig] = digest.Of(spec.Config).String()
	}
	defaults, _ := specOf(config.DefaultType())
	limits, defaultLimits := limitsOf(spec), limitsOf(defaults)
	for key, value := range limits {
		if value != defaultLimits[key] {
			values[key] = value
		}
	}
	return values
}

func limitsOf(spec protocol.StrategySpec) datadir.Values {
	return datadir.Values{
		keyFuel:         fmt.Sprint(spec.Fuel),
		keyBudget:       fmt.Sprint(spec.Budget),
		keyMemory:       fmt.Sprint(spec.Memory),
		keyMaxFailures:  fmt.Sprint(spec.MaxFailures),
		keyMovesPerPass: fmt.Sprint(spec.MovesPass),
	}
}

// withKeys returns the active strategy with some keys of a file's. Another module brings its configuration.
func withKeys(active, file protocol.StrategySpec, keys []string) protocol.StrategySpec {
	next := active
	for _, key := range keys {
		switch key {
		case keyModule:
			if file.Digest != active.Digest {
				next.Digest, next.Source, next.Config = file.Digest, file.Source, file.Config
			}
		case keyConfig:
			next.Config = file.Config
		case keyFuel:
			next.Fuel = file.Fuel
		case keyBudget:
			next.Budget = file.Budget
		case keyMemory:
			next.Memory = file.Memory
		case keyMaxFailures:
			next.MaxFailures = file.MaxFailures
		case keyMovesPerPass:
			next.MovesPass = file.MovesPass
		}
	}
	return next
}

// resume has the keys proposed that have changed while the node was stopped, or that were pending when it stopped.
func (w *files) resume(f *filed) {
	previous := w.s.cfg.Previous
	previous.Begin(f.section(), f.values)
	f.atStart = previous.Differs(f.section(), f.values) || len(previous.Pending(f.section())) > 0
	f.pending = f.atStart
}

// wanted records what the files say now, and returns the strategy that they make of the present one.
func (w *files) wanted(ctx context.Context, f *filed, present Status) protocol.StrategySpec {
	previous, section := w.s.cfg.Previous, f.section()
	previous.Update(section, f.values)
	f.seq = fmt.Sprint("strategy ", present.Seq) // it must equal no value
	if present.Seq == 0 || f.replacesBuiltin {
		return f.spec
	}
	// An edit after an automatic rollback is meant for the module that has failed, and not for its substitute.
	base := present.Spec
	wasReverted := present.Reverted.Digest == f.spec.Digest && present.Spec.Digest != f.spec.Digest
	if wasReverted {
		base = present.Reverted
	}
	for _, key := range previous.Pending(section) {
		if previous.Superseded(section, f.seq, key) {
			previous.Done(section, key)
		}
	}
	pending := previous.Pending(section)
	isTakenBack := wasReverted && len(metadata.Differences(withKeys(base, f.spec, pending), base)) == 0
	if !isTakenBack { // otherwise attempt refuses it, and says why
		others := w.s.cfg.Histories(ctx)
		pending = slices.DeleteFunc(pending, func(key string) bool {
			return previous.SkipIfApplied(others, section, key)
		})
	}
	if len(pending) == 0 {
		return present.Spec
	}
	return withKeys(base, f.spec, pending)
}

// recordOutcome records that the cluster has taken the pending keys, or has refused them.
func (w *files) recordOutcome(f *filed, taken bool) {
	previous, section := w.s.cfg.Previous, f.section()
	if taken {
		previous.Done(section, previous.Pending(section)...)
	} else {
		previous.Refused(section, f.seq, previous.Pending(section)...)
	}
}
