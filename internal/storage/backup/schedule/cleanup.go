package schedule

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/storage/backup/location"
	"github.com/droverhq/drover/sharding"
)

const (
	// maxDeletions limits one clean-up, so that the backups go gradually after a wrong clock or a long outage.
	maxDeletions   = 10
	cleanUpTimeout = 2 * time.Minute
)

// cleanUp deletes the cluster's expired backups, and the remains of interrupted ones. It returns what needs attention.
func (s *Schedule) cleanUp(ctx context.Context, st status, now time.Time) (problems []string) {
	ctx, cancel := context.WithTimeoutCause(ctx, cleanUpTimeout, errors.New("the clean-up has timed out"))
	defer cancel()
	backups, err := s.To.List(ctx)
	if errors.Is(err, fs.ErrNotExist) { // the backup fails for that, and says so
		return nil
	} else if err != nil {
		return []string{"old backups are not deleted: " + err.Error()}
	}
	// The lineage is read after the listing, so that it has every backup that this cluster has put there.
	latest, err := s.status(ctx)
	if err != nil {
		return []string{"old backups are not deleted: " + err.Error()}
	}
	problems = foreignBackups(backups, st.Cluster)
	backups, own := location.OfCluster(backups, st.Cluster), location.BranchOf(cmp.Or(latest.Lineage, st.Lineage))
	isPrevious := func(e location.Entry) bool { return e.Name == st.Success.Name }
	if st.Success.Location == s.To.Path("") && !slices.ContainsFunc(backups, isPrevious) {
		problems = append(problems, fmt.Sprintf("the backup before this one, %s, is not there: check that the "+
			"location is mounted, and that all coordinators share it", st.Success.Name))
	}
	err = s.To.RemoveUnfinished(ctx, func(e location.Entry) bool {
		return e.Cluster == st.Cluster && !e.Manual && own.Owns(e) && e.Began.Before(now)
	})
	if err != nil {
		problems = append(problems, "interrupted backups are not deleted: "+err.Error())
	} else if err := s.To.RemoveUnfinishedPurges(ctx, now); err != nil {
		problems = append(problems, "interrupted records of purges are not deleted: "+err.Error())
	}
	others, err := location.Branches(backups, s.To.Source(ctx), own)
	if err != nil {
		return append(problems, "old backups are not deleted: "+err.Error())
	}
	if len(others) > 0 {
		problems = append(problems, fmt.Sprintf("%s is from a copy of this cluster, or from before its disks were put "+
			"back, so a restore needs a file name: give any copy another backup.to, and move that branch's backups "+
			"away", others[0].Newest.Name))
	}
	expired := location.Retention{Every: s.Every, Keep: s.Keep}.Expired(backups, own, others, now)
	// Without numbers, the latest backup may not look like the newest after the clock has gone back.
	expired = slices.DeleteFunc(expired, func(e location.Entry) bool { return e.Name == s.last.Name })
	expired, err = s.superseded(ctx, expired, st.Elsewhere)
	if err != nil {
		problems = append(problems, "old backups are not deleted: "+err.Error())
	}
	latest, err = s.status(ctx)
	if err != nil || latest.Restore.UnderWay() { // only its own backup can finish a restore
		return problems
	}
	if err := s.remove(ctx, expired); err != nil {
		problems = append(problems, err.Error())
	}
	if err := s.To.MergePurges(ctx); err != nil { // last, because it may take all the time that is left
		problems = append(problems, "the records of purges are not merged: "+err.Error())
	}
	return problems
}

// foreignBackups warns if another cluster has written to the location since the oldest backup of this one. Earlier
// backups are normal: they are those of the cluster that this one replaces. backups are ordered by time.
func foreignBackups(backups []location.Entry, cluster string) []string {
	first := slices.IndexFunc(backups, func(e location.Entry) bool { return e.Cluster == cluster })
	if first < 0 {
		return nil
	}
	for _, e := range slices.Backward(backups[first:]) {
		if e.Cluster != "" && e.Cluster != cluster {
			return []string{fmt.Sprintf("another cluster has written %s to this location, so a restore needs "+
				"--cluster: give that cluster its own backup.to, and move its backups away", e.Name)}
		}
	}
	return nil
}

// superseded returns the expired backups that no other type needs. A type that has left this schedule needs those
// that have it until its own schedule has a newer one. A backup that cannot be read stays, and causes the error.
func (s *Schedule) superseded(
	ctx context.Context, expired []location.Entry, elsewhere map[sharding.TypeName]uint64,
) (deletable []location.Entry, failure error) {
	known := s.contents
	s.contents = map[string][]backup.Type{}
	for _, e := range expired {
		needs := func(t sharding.TypeName) bool {
			latest, left := elsewhere[t]
			return left && latest <= e.Number
		}
		if slices.ContainsFunc(slices.Collect(maps.Keys(elsewhere)), needs) {
			types, read := known[e.Name]
			if !read {
				head, err := s.To.Head(ctx, e.Name)
				if err != nil {
					failure = cmp.Or(failure, err)
					continue
				}
				types = head.Types
			}
			s.contents[e.Name] = types
		}
		if !slices.ContainsFunc(s.contents[e.Name], func(t backup.Type) bool { return needs(t.Name) }) {
			deletable = append(deletable, e)
		}
	}
	return deletable, failure
}

// remove deletes some of the expired backups. Those that have failed before come last, so that they block no other.
func (s *Schedule) remove(ctx context.Context, expired []location.Entry) error {
	var fresh, again []string
	for _, e := range expired {
		if s.undeletable[e.Name] {
			again = append(again, e.Name)
		} else {
			fresh = append(fresh, e.Name)
		}
	}
	s.undeletable = map[string]bool{}
	for _, name := range again {
		s.undeletable[name] = true
	}
	var failure error
	deleted := 0
	for _, name := range slices.Concat(fresh, again[:min(len(again), maxDeletions)]) {
		if deleted == maxDeletions || ctx.Err() != nil {
			break
		}
		if err := s.To.Remove(ctx, name); err != nil {
			s.undeletable[name], failure = true, cmp.Or(failure, err)
			continue
		}
		delete(s.undeletable, name)
		deleted++
	}
	if len(s.undeletable) == 0 {
		return nil
	}
	failure = cmp.Or(failure, errors.New("an earlier attempt has failed"))
	return fmt.Errorf("old backups are not deleted (%d): %w", len(s.undeletable), failure)
}
