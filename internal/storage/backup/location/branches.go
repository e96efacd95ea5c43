package location

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/backup"
)

// Source gives the pure functions of this package what a listing lacks.
type Source struct {
	Path func(name string) string
	// Lineage returns that in the head of a numbered backup.
	Lineage func(Entry) (protocol.BackupLineage, error)
}

// headBytes is enough for one read to fetch the head of most backups.
const headBytes = 64 << 10

// Source returns a Source that reads from the location.
func (l *Location) Source(ctx context.Context) Source {
	return Source{Path: l.Path, Lineage: func(e Entry) (protocol.BackupLineage, error) {
		head, err := l.Head(ctx, e.Name)
		switch {
		case err != nil:
			return protocol.BackupLineage{}, err
		case head.Lineage == nil || head.Lineage.Last != e.Number || head.Lineage.Timeline() != e.Timeline:
			return protocol.BackupLineage{}, fmt.Errorf("%s is not the backup that its name says", l.Path(e.Name))
		}
		return *head.Lineage, nil
	}}
}

// Head reads the head of a backup.
func (l *Location) Head(ctx context.Context, name string) (backup.Head, error) {
	f, err := l.store.open(ctx, name)
	if err != nil {
		return backup.Head{}, err
	}
	defer f.Close()
	head, err := backup.ReadHead(bufio.NewReaderSize(io.NewSectionReader(f.content, 0, f.Size), headBytes))
	if err != nil {
		return backup.Head{}, fmt.Errorf("%s: %w", f.Path, err)
	}
	return head, nil
}

// Branch is one history of a cluster. A cluster has several if its disks were copied or put back, and more than one
// line of descent has taken backups since.
type Branch struct {
	Newest  Entry
	Lineage protocol.BackupLineage
}

// BranchOf returns the branch of a running cluster. lineage is nil if it has numbered no backup.
func BranchOf(lineage *protocol.BackupLineage) Branch {
	if lineage == nil {
		return Branch{Lineage: protocol.BackupLineage{Since: math.MaxInt64}}
	}
	return Branch{Lineage: *lineage}
}

// Owns reports whether a backup of the cluster is known to be in the branch's history. One without a number is, if it
// began before the numbering.
func (b Branch) Owns(e Entry) bool {
	if e.Number == 0 {
		return e.Began.UnixMilli() < b.Lineage.Since
	}
	return e.Timeline != 0 && b.Lineage.TimelineOf(e.Number) == e.Timeline
}

// follows is Owns, but also accepts a backup that is older than all timelines that the branch remembers.
func (b Branch) follows(e Entry) bool {
	timelines := b.Lineage.Timelines
	return b.Owns(e) || e.Number != 0 && len(timelines) > 0 && e.Number < timelines[0].First
}

// compareAge orders the backups of a branch, oldest first. Numbers do not depend on any clock.
func compareAge(a, b Entry) int {
	return cmp.Or(cmp.Compare(a.Number, b.Number), a.Began.Compare(b.Began), cmp.Compare(a.Name, b.Name))
}

// OfCluster returns the backups of a cluster, oldest first.
func OfCluster(backups []Entry, cluster string) []Entry {
	backups = slices.DeleteFunc(slices.Clone(backups), func(e Entry) bool { return e.Cluster != cluster })
	slices.SortFunc(backups, compareAge)
	return backups
}

// Branches returns the branches that account for the backups of one cluster, besides the known ones. The backups are
// ordered oldest first. It reads at most one head for each branch.
func Branches(backups []Entry, from Source, known ...Branch) ([]Branch, error) {
	all := slices.Clone(known)
	for _, e := range slices.Backward(backups) {
		if slices.ContainsFunc(all, func(b Branch) bool { return b.follows(e) }) {
			continue
		}
		b := BranchOf(nil)
		b.Newest = e
		switch {
		case e.Number == 0:
		case !slices.ContainsFunc(backups, func(o Entry) bool { return o.Timeline != e.Timeline }):
			first := protocol.BackupTimeline{ID: e.Timeline, First: backups[0].Number}
			b.Lineage = protocol.BackupLineage{Timelines: []protocol.BackupTimeline{first}, Last: e.Number}
		default:
			var err error
			if b.Lineage, err = from.Lineage(e); err != nil {
				return nil, err
			}
		}
		all = append(all, b)
	}
	return all[len(known):], nil
}
