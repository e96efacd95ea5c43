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
		if inForce[f.typ()].Seq == 0 { // a file's is on its way into the log
			return
		}
	}
	w.drift = time.Time{}
	w.upgrading = activated && w.s.isUpgraded()
	for _, f := range w.types {
		spec := inForce[f.typ()].Spec
		if !activated && w.isOutdated(f, spec, metadata.Drifts(f.spec, spec)) {
			w.waits, w.drift = true, time.Now().Add(driftEvery)
			continue
		}
		w.compare(f, spec, w.upgrading)
	}
}

// finishUpgrade records the release once the proposals that follow an upgrade have ended.
func (w *files) finishUpgrade(ctx context.Context) {
	if w.upgrading && ctx.Err() == nil && !slices.ContainsFunc(w.types, func(f *filed) bool { return f.pending }) {
		w.upgrading = false
		w.s.recordRelease()
	}
}

// compare tells how a type's file differs from the strategy in force. After an upgrade it proposes this release's
// built-in strategy in the place of an earlier one's.
func (w *files) compare(f *filed, inForce protocol.StrategySpec, upgraded bool) {
	differs := metadata.Drifts(f.spec, inForce)
	if len(differs) == 0 || f.pending {
		return
	}
	if upgraded && w.isOutdated(f, inForce, differs) {
		f.pending, f.due = true, time.Now()
		w.s.log.Info("the cluster runs a built-in strategy of an earlier release; proposing this release's version",
			"type", f.entry.Name, "strategy", f.spec.Source, "digest", digest.Digest(inForce.Digest))
		return
	}
	w.s.log.Warn("node.toml names a different strategy than the cluster runs; the cluster's "+
		"stays active", "event", "strategy_drift",
		"type", f.entry.Name, "file", f.spec.Source, "differs", differs,
		"in_force", inForce.Source, "digest", digest.Digest(inForce.Digest), "hint", driftHint(f, differs))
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
