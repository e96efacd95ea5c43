// Package split has the rules of splitting a shard, without I/O: what a child records about its state ([Marker]), and
// how the owner fills a child and switches to it ([Attempt]). docs/internals/resharding.md describes the protocol.
package split

import (
	"encoding/binary"

	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/internal/storage/replication"
)

// MarkerKey is the key of a child's marker among the shard's own rows. It begins with sharding.Aside, so reads of the
// index skip it.
const MarkerKey = "\xffsplit"

// Marker is a row that each child keeps for good. It tells where the state of its entities is if the replicated log
// is lost, or the database has been rolled back: in the child if the marker is live, and otherwise in the parent.
type Marker struct {
	Live    bool
	Initial uint32 // the number of shards that the type was created with
}

// Row encodes the marker: 0 or 1 for Live, then Initial in four bytes, big-endian.
func (m Marker) Row() replication.Row {
	value := []byte{0}
	if m.Live {
		value[0] = 1
	}
	return replication.Row{Key: []byte(MarkerKey), Value: binary.BigEndian.AppendUint32(value, m.Initial)}
}

// IsMarker reports whether a row is a marker.
func IsMarker(r replication.Row) bool { return r.Entity == "" && string(r.Key) == MarkerKey }

// FindMarker returns the marker among some rows, or the zero value.
func FindMarker(rows ...replication.Row) Marker {
	for _, r := range rows {
		if IsMarker(r) && len(r.Value) >= 5 {
			return Marker{Live: r.Value[0] == 1, Initial: binary.BigEndian.Uint32(r.Value[1:])}
		}
	}
	return Marker{}
}

// EntityOf returns the entity that a row belongs to: the row's own, or the one that a row of the shard's index wakes.
// The key of such a row is a time in 8 bytes, followed by the ID. Rows of indexes and feeds also name their entity.
func EntityOf(r replication.Row) (id string, ok bool) {
	if isDerived(r) {
		id, _ = ItemIn(r.Key)
		return id, id != ""
	}
	if r.Entity == "" && len(r.Key) > 8 {
		return string(r.Key[8:]), true
	}
	return r.Entity, r.Entity != ""
}

// TakenBy returns a filter for the rows of the entities that depart to a child.
func TakenBy(c layout.Child) func(replication.Row) bool {
	return func(r replication.Row) bool {
		id, ok := EntityOf(r)
		return ok && c.Takes(id)
	}
}
