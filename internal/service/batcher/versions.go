package batcher

import (
	"context"
	"fmt"
	"regexp"
	"time"

	"github.com/droverhq/drover/internal/datamodel/contract"
)

// During a rolling deployment, replicas of two state versions answer behind one URL, and a description tells only of
// the one that gave it. A turn that reaches code older than its state has not failed: another replica may run it.

// rolloutMemory is how long a version counts as deployed after a replica has answered with it.
const rolloutMemory = time.Minute

// maxResends is how often a turn is sent again between two descriptions. If turns and descriptions alternated, a
// round-robin balancer could give every turn to an old replica.
const maxResends = 8

// tooNew matches the failures with which released libraries reject a newer state without naming their own version.
var tooNew = regexp.MustCompile(`^(ValueError: the state|the state cannot be read: it|the state) has version \d+, ` +
	`(but this code has|and this code knows only|and this program knows versions) `)

// isFromOlderCode reports whether a result comes from code that is older than the entity's state.
func isFromOlderCode(result *contract.Result, e *contract.Entity) bool {
	if result.Version != 0 {
		return result.Version < e.Version
	}
	failure := result.Turns[0].Failed
	return failure != nil && e.Version > 1 && tooNew.MatchString(*failure)
}

// afterOlderCode returns nil if the entity should be submitted again. It tries for retryFor if a replica of its
// version was seen lately, and otherwise for one description.
func (t *retrier) afterOlderCode(ctx context.Context, rel *release, e *contract.Entity) error {
	if t.firstOlder.IsZero() {
		t.firstOlder = time.Now()
	}
	if !rel.target.Module {
		rel.reconnect.Store(true)
		if t.resends++; t.resends <= maxResends && rel.desc.Load().Version >= e.Version {
			rel.changeReplica()
			return nil
		}
		t.resends = 0
		if err := rel.awaitDescription(ctx); err != nil {
			return err
		}
	}
	t.olders++
	if rel.newestVersion() >= e.Version && (t.olders < attempts || time.Since(t.firstOlder) < retryFor) {
		return nil
	}
	code := "a replica of the service has an older one"
	if version := rel.desc.Load().Version; version < e.Version {
		code = fmt.Sprintf("the code of the service has version %d", version)
	}
	err := fmt.Errorf("the entity's state has version %d, but %s: deploy code of version %[1]d or later",
		e.Version, code)
	rel.warn("an entity is newer than the code of its service", "entity", e.ID, "error", err)
	return err
}

// sawVersion records the version of a description or a result; mu is held.
func (rel *release) sawVersion(version int) {
	if version >= rel.newest || time.Since(rel.newestAt) > rolloutMemory {
		rel.newest, rel.newestAt = version, time.Now()
	}
}

func (rel *release) newestVersion() int {
	rel.mu.Lock()
	defer rel.mu.Unlock()
	return rel.newest
}

// changeReplica closes the idle connections after a state has met older code. A load balancer that works by connection
// would otherwise lead every retry to the same replica.
func (rel *release) changeReplica() {
	if pool, ok := rel.target.Turns.(interface{ CloseIdle() }); ok && rel.reconnect.Swap(false) {
		pool.CloseIdle()
	}
}

// Version returns the state version in the latest description of the active code, or 0. It takes no lock.
func (b *Batcher) Version() int {
	if rel := b.active.Load(); rel != nil {
		if d := rel.desc.Load(); d != nil {
			return d.Version
		}
	}
	return 0
}
