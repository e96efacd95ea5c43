package location

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/storage/backup"
)

// Names sort by time. A backup is named
//
//	drover-TIME-CLUSTER-NUMBER-TIMELINE[-manual][-empty|-sparse][-incomplete].backup
//
// A backup from before cluster version 10 has no number. It is drover-TIME-CLUSTER.backup if it was scheduled, and
// otherwise drover-TIME.backup, as is a salvaged one.
const (
	namePrefix    = "drover-"
	timeLayout    = namePrefix + "20060102T150405.000Z"
	extension     = ".backup"
	clusterLength = 36
)

// Entry is a backup in a location, and what its name says of it.
type Entry struct {
	Name    string
	Began   time.Time
	Cluster string // its ID; empty if it is not known
	Bytes   int64
	Manual  bool // an operator has taken it

	// Number and Timeline are its place in the cluster's protocol.BackupLineage. If Number is 0, the rest is not known.
	Number     uint64
	Timeline   uint32
	Empty      bool // it has no name, and no entity or only deleted ones
	Sparse     bool // it has only deleted entities within maxLookahead
	Incomplete bool // it omits a removed type
}

// Name returns that of a backup without a number. cluster is empty if an operator takes it.
func Name(began time.Time, cluster string) string {
	return Entry{Began: began, Cluster: cluster}.name()
}

func (e Entry) name() string {
	name := e.Began.UTC().Format(timeLayout)
	if e.Cluster != "" {
		name += "-" + e.Cluster
	}
	if e.Number == 0 {
		return name + extension
	}
	name += fmt.Sprintf("-%d-%08x", e.Number, e.Timeline)
	if e.Manual {
		name += "-manual"
	}
	if e.Empty {
		name += "-empty"
	}
	if e.Sparse {
		name += "-sparse"
	}
	if e.Incomplete {
		name += "-incomplete"
	}
	return name + extension
}

// parseName accepts exactly the names that Entry.name returns, so it needs to check little else.
func parseName(name string) (e Entry, ok bool) {
	stem, ok := strings.CutSuffix(name, extension)
	if !ok || len(stem) < len(timeLayout) {
		return Entry{}, false
	}
	began, err := time.Parse(timeLayout, stem[:len(timeLayout)])
	e, rest := Entry{Name: name, Began: began, Manual: true}, stem[len(timeLayout):]
	if len(rest) > clusterLength {
		e.Cluster, rest, e.Manual = rest[1:1+clusterLength], rest[1+clusterLength:], false
		if fields := strings.Split(rest, "-"); len(fields) > 2 {
			e.Number, _ = strconv.ParseUint(fields[1], 10, 64)
			timeline, _ := strconv.ParseUint(fields[2], 16, 32)
			e.Timeline, e.Manual = uint32(timeline), slices.Contains(fields, "manual")
			e.Empty, e.Incomplete = slices.Contains(fields, "empty"), slices.Contains(fields, "incomplete")
			e.Sparse = slices.Contains(fields, "sparse")
		}
	}
	return e, err == nil && strings.Trim(e.Cluster, "0123456789abcdef-") == "" && e.name() == name
}

// maxLookahead bounds how much of a backup Identify reads in search of an entity.
const maxLookahead = 16 << 20

// Identify reads the beginning of a new backup to name it, and returns a reader of all of it. scheduledBy is the ID of
// the cluster that has scheduled it, or empty if an operator takes it.
func Identify(from io.Reader, began time.Time, scheduledBy string) (Entry, backup.Head, io.Reader, error) {
	var read bytes.Buffer
	r, err := backup.NewReader(io.TeeReader(from, &read))
	if err != nil {
		return Entry{}, backup.Head{}, nil, err
	}
	e := Entry{Began: began, Cluster: scheduledBy, Manual: scheduledBy == ""}
	if r.Lineage != nil {
		errEnough := errors.New("it is not empty")
		err = r.Each(func(p backup.Page) error {
			isEntity := func(row backup.Row) bool { return row.Entity != "" && !keeper.OutlivesDeletion(row.Key) }
			if slices.ContainsFunc(p.Rows, isEntity) {
				return errEnough
			}
			if read.Len() > maxLookahead {
				e.Sparse = true
				return errEnough
			}
			return nil
		})
		if err != nil && !errors.Is(err, errEnough) {
			return Entry{}, r.Head, nil, err
		}
		e.Cluster, e.Number, e.Timeline = r.Cluster.String(), r.Lineage.Last, r.Lineage.Timeline()
		e.Empty, e.Incomplete = err == nil && !r.HasNames(), len(r.Omitted) > 0
	}
	e.Name = e.name()
	return e, r.Head, io.MultiReader(&read, from), nil
}
