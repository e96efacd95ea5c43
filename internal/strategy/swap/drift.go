package swap

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/strategies"
)

// Drift is a node whose file names another strategy than the one in force.
type Drift struct {
	Node    sharding.NodeID       `cbor:"0,keyasint"`
	Source  string                `cbor:"1,keyasint"`
	Digest  digest.Digest         `cbor:"2,keyasint"`
	Differs []metadata.Difference `cbor:"3,keyasint"`
}

// DriftOf lists the nodes whose files differ from the strategy in force. Where none was ever set, there is nothing to
// differ from. Until an upgrade is activated, the releases of one built-in strategy count as equal.
func DriftOf(s *metadata.State, t sharding.TypeName) (out []Drift) {
	v, _ := s.Strategy(t)
	if v.Seq == 0 {
		return nil
	}
	for _, f := range s.Filed(t) {
		differs := metadata.Drifts(f.Spec, v.Spec)
		if s.Version() < protocol.Version && sameBuiltin(f.Spec, v.Spec) {
			differs = slices.DeleteFunc(differs, isModule)
		}
		if len(differs) > 0 {
			out = append(out, Drift{Node: f.Node, Source: f.Spec.Source, Digest: f.Spec.Digest, Differs: differs})
		}
	}
	return out
}

func isModule(d metadata.Difference) bool { return d == metadata.DiffersInModule }

// sameBuiltin says that both name one built-in strategy, as any release has built it.
func sameBuiltin(a, b protocol.StrategySpec) bool {
	first, ok := strategies.NameOf(a.Digest)
	second, _ := strategies.NameOf(b.Digest)
	return ok && first == second
}

// driftEvery is how often a node that has just started looks whether its files are what the cluster runs, until it is
// known.
const driftEvery = time.Second

// tellDrift says once, after the start, where this node's files are not what the cluster runs. A new built-in strategy
// waits for activation: after a rollback, the earlier release would take it for an unsigned module.
func (w *files) tellDrift(ctx context.Context) {
	w.drift = time.Now().Add(driftEvery)
	activated := w.s.cluster.Activated()
	if !w.s.cluster.Registered() || len(w.types) == 0 || w.waits && !activated {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, driftEvery)
	defer cancel()
	all, err := w.s.All(ctx)
	if err != nil {
		return // there is no leader at present
	}
	inForce := map[sharding.TypeName]Status{}
	for _, one := range all {
		inForce[one.Type] = one
	}
	for _, f := range w.types {
		if inForce[f.typ()].Seq == 0 && f.first.offer == session.Offered { // a file's is on its way into the log
			return
		}
		if f.atStart && f.pending { // its outcome decides
			return
		}
	}
	w.drift = time.Time{}
	w.upgrading = activated && w.s.isUpgraded()
	for _, f := range w.types {
		now := inForce[f.typ()]
		if now.Seq == 0 {
			continue
		}
		_, hasNewer := w.newerBuiltin(now.Spec)
		if !activated && hasNewer {
			w.waits, w.drift = true, time.Now().Add(driftEvery)
			if w.isOutdated(f, now.Spec, metadata.Drifts(f.spec, now.Spec)) {
				continue
			}
		}
		w.compare(f, now.Spec, w.upgrading && hasNewer && !now.ModuleFiled)
	}
}

// finishUpgrade records the release once the proposals that follow an upgrade have ended.
func (w *files) finishUpgrade(ctx context.Context) {
	proposes := func(f *filed) bool { return f.pending || f.outdated }
	if w.upgrading && ctx.Err() == nil && !slices.ContainsFunc(w.types, proposes) {
		w.upgrading = false
		w.s.recordRelease()
	}
}

// compare tells how a type's file differs from the strategy in force. With upgrade, it has an earlier release's
// built-in module replaced by this one's.
func (w *files) compare(f *filed, inForce protocol.StrategySpec, upgrade bool) {
	differs := metadata.Drifts(f.spec, inForce)
	if len(differs) == 0 || f.pending {
		return
	}
	if upgrade && w.isOutdated(f, inForce, differs) {
		f.pending, f.replacesBuiltin, f.due = true, true, time.Now()
		w.s.log.Info("the cluster runs a built-in strategy of an earlier release; proposing this release's version",
			"type", f.entry.Name, "strategy", f.spec.Source, "digest", digest.Digest(inForce.Digest))
		return
	}
	if upgrade {
		f.outdated = true
		newer, _ := w.newerBuiltin(inForce)
		differs = metadata.Drifts(f.spec, newer)
	}
	w.s.log.Warn("node.toml names a different strategy than the cluster runs; the cluster's "+
		"stays active", "event", "strategy_drift",
		"type", f.entry.Name, "file", f.spec.Source, "differs", differs,
		"in_force", inForce.Source, "digest", digest.Digest(inForce.Digest), "hint", driftHint(f, differs))
}

// newerBuiltin returns a built-in strategy with this release's module, or false if it has that one or is not built in.
func (w *files) newerBuiltin(spec protocol.StrategySpec) (protocol.StrategySpec, bool) {
	name, _ := w.s.cfg.BuiltinName(spec.Digest)
	older := spec.Digest
	wasm, _, exists := strategies.Builtin(name)
	spec.Digest, spec.Source = digest.Of(wasm), builtinPrefix+name
	return spec, exists && spec.Digest != older
}

// upgradeBuiltin proposes this release's module for the active strategy, with the same configuration and limits.
func (w *files) upgradeBuiltin(ctx context.Context, f *filed) {
	ctx, cancel := context.WithTimeout(ctx, w.s.cfg.Patience)
	defer cancel()
	present, err := w.s.Of(ctx, f.typ())
	next, hasNewer := w.newerBuiltin(present.Spec)
	if err == nil && hasNewer && !present.ModuleFiled {
		w.s.log.Info("the cluster runs a built-in strategy of an earlier release; proposing this release's version",
			"type", f.entry.Name, "strategy", next.Source, "digest", digest.Digest(present.Spec.Digest))
		wasm, _ := strategies.Module(next.Digest)
		p := Proposal{Type: f.typ(), Spec: next, Expect: present.Seq, Module: wasm, Cause: protocol.CauseFile}
		_, err = w.s.propose(ctx, p, gateOf(present, false), true)
	}
	f.outdated, f.due = err != nil && isPassing(err), time.Now().Add(proposeAgain)
	if err != nil && !f.outdated {
		w.s.log.Warn("the cluster keeps a built-in strategy of an earlier release", "type", f.entry.Name,
			"error", reasonOf(err), "hint", fmt.Sprintf("drover strategy swap %s %s", f.typ(), next.Source))
	}
}

// isOutdated says that file and cluster name the same built-in strategy, which an earlier release has built for the
// cluster.
func (w *files) isOutdated(f *filed, inForce protocol.StrategySpec, differs []metadata.Difference) bool {
	name, ok := cutBuiltin(f.spec.Source)
	inModuleAlone := len(differs) == 1 && differs[0] == metadata.DiffersInModule
	if !ok || !inModuleAlone || !w.s.modules.Builtin(f.spec.Digest) {
		return false
	}
	older, ok := w.s.cfg.BuiltinName(inForce.Digest)
	return ok && older == name
}

// driftHint says how file and cluster come to agree again.
func driftHint(f *filed, differs []metadata.Difference) string {
	swap := fmt.Sprintf("drover strategy swap %s %s", f.entry.Name, f.spec.Source)
	for _, part := range differs {
		switch part {
		case metadata.DiffersInConfig:
			if b, err := json.Marshal(f.entry.Config); err == nil {
				quoted := strings.ReplaceAll(string(b), "'", `'\''`) // as a shell wants it
				swap += fmt.Sprintf(" --strategy-config '%s'", quoted)
			}
		case metadata.DiffersInLimits:
			swap += fmt.Sprintf(" --fuel %d --budget %s --memory %s --max-failures %d --moves-per-pass %d",
				f.entry.Fuel, f.entry.Budget, f.entry.Memory, f.entry.MaxFailures, f.entry.MovesPerPass)
		}
	}
	return "to apply node.toml: " + swap + "; to keep the active strategy, update node.toml"
}
