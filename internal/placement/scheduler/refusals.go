package scheduler

import (
	"fmt"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/placement/constraint"
	"github.com/droverhq/drover/sharding"
)

// refusalLasts is how long the refusal of a move is shown, unless its cause is known to last.
const refusalLasts = time.Minute

// lastRefusal is the latest intent for a shard, if that was refused.
type lastRefusal struct {
	cause  Cause
	role   Role
	target sharding.NodeID
	epoch  sharding.Epoch
	reason string
	at     sharding.Instant
	kind   constraint.Kind
}

// refusalLog keeps refusals for the operator.
type refusalLog struct {
	view *View
	last map[uint32]lastRefusal // by shard; removed when a move with a target is admitted
}

// record keeps the outcome of an intent for Explain.
func (l *refusalLog) record(in *Intent, r refusal) {
	switch {
	case r.reason == moving: // that is plain to see
	case r.refused():
		epoch := l.view.Shard(in.Shard).Epoch
		l.last[in.Shard] = lastRefusal{in.Cause, in.Role, in.Target.Node, epoch, r.reason, l.view.Now(), r.kind}
	case !in.open: // an open one has yet to get a target
		delete(l.last, in.Shard)
	}
}

// wasOverLimit reports whether the last owner that the strategy has allocated for a shard had no room for it.
func (l *refusalLog) wasOverLimit(i uint32) bool {
	r, is := l.last[i]
	return is && r.kind == constraint.HardLimit && r.epoch == l.view.Epoch(i)
}

// ofWorkers adapts the fixed reasons for a refusal to a worker type.
var ofWorkers = strings.NewReplacer(
	"that node", "that worker", "its node", "its worker", "no node", "no worker", "the node", "the worker")

// explain describes the last refusal for a shard, or returns "" if it does not apply any more.
func (l *refusalLog) explain(i uint32) string {
	r, is := l.last[i]
	age := l.view.Now().Sub(r.at)
	switch r.cause {
	case Pin:
		is = is && l.view.Pin(i) == r.target
	case Drain, Shutdown:
		is = is && l.view.mustLeave(l.view.ownerOf(i), i)
	default:
		is = is && age < refusalLasts
	}
	if l.view.Fleet != nil {
		r.reason = ofWorkers.Replace(r.reason)
	}
	switch {
	case !is || r.epoch != l.view.Shard(i).Epoch:
		return ""
	case r.cause == Allocation:
		return r.reason
	}
	what := r.role.move()
	if r.target != "" {
		what += fmt.Sprintf(" to %s %s", l.view.ownerNoun(), r.target)
	}
	return fmt.Sprintf("%s (%s) was refused %s ago: %s", what, r.cause, age.Round(time.Second), r.reason)
}
