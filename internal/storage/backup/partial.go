package backup

import (
	"context"
	"fmt"
	"math/bits"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// choose returns the cluster's types to restore: those in only, or else all that the backup has.
func (r *restore) choose(ctx context.Context, v Survey, only []sharding.TypeName) ([]Type, error) {
	chosen := r.file.Types
	if len(only) > 0 {
		for _, name := range only {
			if slices.Contains(r.file.Omitted, name) {
				return nil, &problem.Error{
					Kind:   problem.BadRequest,
					Detail: fmt.Sprintf("the backup omits the type %q, which no running node had at the time", name),
					Hint:   "restore it from an earlier backup; drover cluster backups LOCATION lists them",
				}
			}
			if !hasType(chosen, name) && findList(r.file.Lists, name) < 0 {
				return nil, &problem.Error{
					Kind:   problem.BadRequest,
					Detail: fmt.Sprintf("the backup has no type %q", name),
					Hint:   "drover cluster restore --check lists its types",
				}
			}
		}
		chosen = slices.DeleteFunc(slices.Clone(chosen), func(t Type) bool { return !slices.Contains(only, t.Name) })
	}
	v.Types = slices.DeleteFunc(slices.Clone(v.Types), func(t Type) bool { return !hasType(chosen, t.Name) })
	hosted, err := v.withKinds(ctx, r.cluster)
	if err != nil {
		return nil, err
	}
	return fits(chosen, hosted)
}

func hasType(types []Type, name sharding.TypeName) bool {
	return slices.ContainsFunc(types, func(t Type) bool { return t.Name == name })
}

// joinNames returns the value of protocol.Restore.Types.
func joinNames(types []Type, lists ...List) string {
	names := make([]string, len(types))
	for i, t := range types {
		names[i] = string(t.Name)
	}
	for _, l := range lists {
		names = append(names, string(l.Type))
	}
	slices.Sort(names)
	return strings.Join(names, ",")
}

// epochFloor returns an epoch above all that a lost cluster can have granted.
//
// External fences compare epochs, and so do receivers of Sends: a type that is newer than the backup would drop new
// Sends from a restored sender as duplicates. Nothing records the highest epoch, so this uses the clock: a shard
// changes its owner less than once a millisecond. That also holds for a second rebuild from the same backup, which a
// fixed gap would not survive. If the backup's highest epoch is ahead of the clock, this adds the backup's age to it.
func epochFloor(highest sharding.Epoch, began, now int64) sharding.Epoch {
	clock := sharding.Epoch(max(now, 0))
	if began > now && highest < clock {
		return clock
	}
	return max(highest+sharding.Epoch(backupAge(began, now)), clock)
}

// timeFloor returns protocol.Restore.After. It adds the backup's age, so each restore of one backup is dated later
// than the last, even if the backup's latest time is ahead of the clock.
func timeFloor(latest uint64, began, now int64) uint64 {
	return max(latest, uint64(max(began, 0))) + backupAge(began, now)
}

// backupAge returns the ms since a backup began.
//
// A backup that is dated in the future needs a substitute that also grows with the clock, or each of its restores would
// issue the same versions. It counts from before the backup by twice the lead, rounded up to a power of four. A small
// lead thus has a small effect, and the results for different powers do not overlap.
func backupAge(began, now int64) uint64 {
	if began <= now {
		return uint64(now - began)
	}
	lead := uint64(began - now)
	rounded := uint64(1) << ((bits.Len64(lead) + 1) &^ 1)
	return 2*rounded - lead
}

// Unfinished describes a restore that is under way, with the next step.
func Unfinished(r protocol.Restore) (detail, hint string) {
	detail = fmt.Sprintf("the restore of backup %s is not finished", r.Backup)
	hint = "unless it is still running, run drover cluster restore with that backup again"
	if r.Types != "" {
		hint += ", for the same types: --type " + strings.ReplaceAll(r.Types, ",", " --type ")
	}
	return detail, hint
}
