package fleet

import (
	"cmp"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/sharding"
)

// A worker is unhealthy while it says so, or for a penalty after it has failed to run too many shards. It would
// otherwise stay the emptiest, and attract them. It is healthy again no sooner than a lease after it became unhealthy.
// After a relapse, its check also has to pass for some time without a break, so that one that flaps soon moves no more
// shards. shared.go has the exceptions for a fault that many share.

const (
	// minFailures is how many failures make a worker unhealthy. It takes as many as the worker runs shards, if that is
	// more, because a few shards may be at fault themselves. Shards that fail to start together may have
	// shared one callback, so it also takes minFailures separate incidents.
	minFailures = 3
	// failureWindow is the longest pause between failures that count together.
	failureWindow = time.Minute
	// The penalty doubles each time, unless the worker has not failed for maxPenalty after the last one.
	minPenalty = time.Minute
	maxPenalty = 16 * time.Minute
	// relapseWindow is how soon after its recovery a worker's fault counts as a relapse. It also bounds the probation.
	relapseWindow = 5 * time.Minute
)

type health struct {
	reported string           // by its last call
	serves   bool             // that call had a shard that has run for healthGrace
	worked   bool             // it has run a shard
	workedAt sharding.Instant // when it first did, or 0 if that was before the term

	startedAt  sharding.Instant // when a shard last started
	troubledAt sharding.Instant // when one last failed, whichever was at fault

	failures     int // that count against the worker
	incidents    int // those, with the starts that have failed together as one
	failedAt     sharding.Instant
	penalty      time.Duration
	penaltyUntil sharding.Instant
	why          string // the reason for the penalty

	reportedAt   sharding.Instant // when a call last had a reason
	relapseUntil sharding.Instant // a fault before then is a relapse
	probation    time.Duration    // for which no call must have had one; two leases after a relapse, and then doubling

	unhealthy bool             // as the log has it, or is about to
	changedAt sharding.Instant // when that last changed
	cause     string           // the reason when it became unhealthy in this term; the log has it only redacted
}

func (h *health) adopt(conditions protocol.Conditions, now sharding.Instant) {
	h.unhealthy, h.changedAt = len(conditions) > 0, now
}

// report follows a call.
func (h *health) report(now sharding.Instant, reason string) {
	h.reported = reason
	if reason != "" {
		h.reportedAt = now
	}
}

func (h *health) noteFailure(now sharding.Instant, reason string, running int, ofStart bool) {
	if now.Sub(h.failedAt) > failureWindow {
		h.failures, h.incidents = 0, 0
	}
	if !ofStart || now != h.failedAt {
		h.incidents++
	}
	h.failures, h.failedAt = h.failures+1, now
	if h.failures < max(minFailures, running) || h.incidents < minFailures || now < h.penaltyUntil {
		return
	}
	if now.Sub(h.penaltyUntil) > maxPenalty {
		h.penalty = 0
	}
	h.penalty = min(max(2*h.penalty, minPenalty), maxPenalty)
	h.penaltyUntil, h.why = now.Add(h.penalty), workerapi.ShardsKeepFailing+reason
}

// pardon ends the penalty for a shared fault, once the worker has shown that it can start shards again.
func (h *health) pardon(now sharding.Instant) {
	if h.startedAt > h.troubledAt && now.Sub(h.startedAt) >= healthGrace { // a handler counts as started at once
		h.failures, h.incidents, h.penalty, h.penaltyUntil = 0, 0, 0, 0
	}
}

// reason returns why the worker should be unhealthy now, or "".
func (h *health) reason(now sharding.Instant) string {
	if now < h.penaltyUntil {
		return cmp.Or(h.reported, h.why)
	}
	return h.reported
}

// pending reports whether the log is to be changed.
func (h *health) pending(now sharding.Instant, lease time.Duration) bool {
	if h.unhealthy {
		return h.reason(now) == "" && now.Sub(h.changedAt) >= lease && now.Sub(h.reportedAt) >= h.probation
	}
	return h.reason(now) != ""
}

// change returns the conditions for the log, which must be pending.
func (h *health) change(now sharding.Instant, lease time.Duration, t sharding.TypeName) protocol.Conditions {
	h.unhealthy, h.changedAt = !h.unhealthy, now
	h.cause = h.reason(now)
	if !h.unhealthy {
		h.relapseUntil = now.Add(relapseWindow)
		return nil
	}
	if now < h.relapseUntil && h.worked {
		h.probation = min(2*max(h.probation, lease), relapseWindow)
	} else {
		h.probation = 0
	}
	message := metadata.Clip(workerapi.Redact(h.cause))
	return protocol.Conditions{{Fault: protocol.FaultService, Type: t, Message: message}}
}
