package deploy

import (
	"context"
	"fmt"
	"time"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/protocol"
)

// A state is unreadable while it is newer than the code of every host. Counting them reads all states, so it needs a
// cause: a lower version, a rollback, or a turn that has met such a state.

const (
	// A host counts again after recountAfter, and for at most one part in countShare of the time.
	recountAfter = 10 * time.Second
	countShare   = 50
	// countTimeout leaves a change the time to report it.
	countTimeout = 4 * time.Minute
)

// StateCounts has the number of states of each version.
type StateCounts = keeper.VersionCounts

// checkReadable refuses a change to a lower state version that would leave states unreadable.
func (m *Manager) checkReadable(ctx context.Context, c Change, r protocol.ServiceRecord, hosts []prepared) error {
	if c.AllowUnreadable || c.Op == Shadow || len(hosts) == 0 {
		return nil
	}
	version := hosts[0].Target.Version
	if version >= running(r.Active, hosts).Version {
		return nil
	}
	const override = "--allow-unreadable (?allow_unreadable=1)"
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	counts, err := m.Cluster.CountStates(ctx, c.Type)
	if err != nil {
		return conflict("try again, or skip this check with "+override,
			"cannot tell whether code of state version %d reads all states of %s: %s", version, c.Type, detailOf(err))
	}
	if n, newest := counts.Above(version); n > 0 {
		hint := fmt.Sprintf("stop the callers, and discard the newer writes with drover entity revert %s "+
			"--to-version %d --delete-created", c.Type, version)
		if hosts[0].NoHistory {
			hint = fmt.Sprintf("the type has no history to revert to, so deploy a fix with state version %d", newest)
		}
		return conflict(hint+"; or leave those entities unavailable with "+override,
			"code of state version %d cannot read %d of the states of %s, which have versions up to %d",
			version, n, c.Type, newest)
	}
	return nil
}

// watchUnreadable keeps batcher.Batcher.Unreadable up to date.
func (h *Host) watchUnreadable(ctx context.Context) {
	var next time.Time
	for last, due := 0, false; wait.For(ctx, readInterval) == nil; {
		version := h.batcher.Version()
		if version == 0 {
			continue
		}
		if version != last {
			due = due || version < last || last == 0 && h.wentBack()
			last, next = version, time.Time{}
		}
		if !due && !h.metNewer.Load() || time.Now().Before(next) {
			continue
		}
		h.metNewer.Store(false)
		began := time.Now()
		counts, err := h.m.Cluster.CountStates(ctx, h.name)
		for _, p := range h.workingPeers() {
			version = max(version, p.version)
		}
		n, _ := counts.Above(version)
		if err != nil {
			h.log.Debug("cannot count the states of a service", "error", err)
			n = max(n, int(h.batcher.Unreadable.Load()))
		}
		h.batcher.Unreadable.Store(int64(n))
		tooNewHere, _ := counts.Above(last) // the peers may be about to go back too
		due, next = tooNewHere > 0 || err != nil, time.Now().Add(max(recountAfter, countShare*time.Since(began)))
	}
}

// wentBack reports whether the latest change may have lowered the version.
func (h *Host) wentBack() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	r := h.record
	return r.Cause == protocol.CauseRollback && r.Failure == "" ||
		r.Previous != nil && r.Previous.Version > r.Active.Version
}
