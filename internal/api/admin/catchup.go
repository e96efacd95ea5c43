package admin

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

const (
	catchUpPollInterval = time.Second
	catchUpStallTimeout = 30 * time.Second
)

// catchUpGate keeps a node that has just started unready until its replicas are in sync, so that a rolling restart does
// not stop the next node while shards still depend on it. For the same reason, it also waits for replicas on other
// nodes, if their shards are at min_replicas without them.
//
// The gate opens once and stays open: a replica that falls behind later must not take the node out of a load balancer.
// It also opens if the replicas make no progress for catchUpStallTimeout, or one broken shard would block a rollout.
// But a node that started empty keeps waiting while a shard has a single replica, which the rollout would destroy.
// So does a node whose replicas require keeps from returning, because the rollout may be spreading a mistyped tag.
type catchUpGate struct {
	self       sharding.NodeID
	hasMap     func() bool // the shard map includes this process, so recovering is meaningful
	recovering func() int
	forbidden  func() string // see lostToRequire; may be nil
	atMinimum  func() []replication.Place
	rebuilding func() (places []replication.Place, last bool) // nil unless the store was empty at the start
	migrations func(context.Context) (spec.MigrationsView, error)
	log        *slog.Logger

	open atomic.Bool
}

// waitsFor returns why the gate is closed, or "" if it is open.
func (g *catchUpGate) waitsFor() string {
	if g.open.Load() {
		return ""
	}
	if !g.hasMap() {
		return "this node has no shard map yet"
	}
	if why := g.whyForbidden(); why != "" {
		return why
	}
	if n := g.recovering(); n > 0 {
		return counted(n, "replica on this node is", "replicas on this node are") + " still catching up"
	}
	if lost, _ := g.toRebuild(); len(lost) > 0 {
		return counted(len(lost), "shard has", "shards have") + " lost a replica, which is not rebuilt yet"
	}
	if n := len(g.atMinimum()); n > 0 {
		return counted(n, "shard is", "shards are") + " at min_replicas until another replica is in sync"
	}
	g.open.Store(true)
	return ""
}

func (g *catchUpGate) whyForbidden() string {
	if g.forbidden == nil {
		return ""
	}
	return g.forbidden()
}

func (g *catchUpGate) toRebuild() (places []replication.Place, last bool) {
	if g.rebuilding == nil {
		return nil, false
	}
	return g.rebuilding()
}

// run watches the progress until the gate opens or ctx ends.
func (g *catchUpGate) run(ctx context.Context) {
	tick := time.NewTicker(catchUpPollInterval)
	defer tick.Stop()
	transfers := transferProgress{}
	fewest, progressed := 0, time.Now()
	for g.waitsFor() != "" {
		lost, last := g.toRebuild()
		own, others := g.recovering(), append(lost, g.atMinimum()...)
		awaited := func(m spec.MigrationView) bool {
			return m.To == g.self || slices.Contains(others, replication.Place{Type: m.Type, Shard: m.Shard})
		}
		if n := own + len(others); !g.hasMap() || g.whyForbidden() != "" {
			fewest, progressed = 0, time.Now()
		} else if fewest == 0 || n < fewest {
			fewest, progressed = n, time.Now()
		} else if v, err := g.migrations(ctx); err == nil && transfers.advance(v.Migrations, awaited) {
			progressed = time.Now()
		} else if time.Since(progressed) >= catchUpStallTimeout && !last {
			g.log.Warn("readiness no longer waits for replicas, because they make no progress",
				"replicas", n, "for", catchUpStallTimeout, "hint", "drover cluster replication")
			g.open.Store(true)
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// transferProgress is how far each migration that a node waits for has ever come. A retry makes no progress until it
// gets further, or a copy that always fails would keep the node unready.
type transferProgress map[transfer]struct{ bytes, backlog uint64 }

type transfer struct {
	place replication.Place
	to    sharding.NodeID
}

// advance records the migrations, and reports whether one has progressed. Only those of owners with an awaited
// migration count. That includes their other migrations, behind which it may be queued.
func (p transferProgress) advance(all []spec.MigrationView, awaited func(spec.MigrationView) bool) (is bool) {
	var owners []sharding.NodeID
	for _, m := range all {
		if !slices.Contains(owners, m.From) && awaited(m) {
			owners = append(owners, m.From)
		}
	}
	for _, m := range all {
		if m.Phase == spec.PhaseWaiting || !slices.Contains(owners, m.From) {
			continue
		}
		key := transfer{replication.Place{Type: m.Type, Shard: m.Shard}, m.To}
		best := p[key]
		if m.Bytes > best.bytes {
			best.bytes, is = m.Bytes, true
		}
		if m.Phase == spec.PhaseCatchingUp && m.Total > 0 && (best.backlog == 0 || m.Total < best.backlog) {
			best.backlog, is = m.Total, true
		}
		p[key] = best
	}
	return is
}

// counted formats a count with the singular or the plural.
func counted(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}
