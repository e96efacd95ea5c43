package split

import (
	"bytes"
	"encoding/binary"

	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/internal/storage/replication"
)

// The rows of indexes and feeds, as far as splits, backups and stores have to know them; see package projection.
const (
	// ProjectionPrefix begins the key of a row that follows an entity. A number (8) and a section come next.
	ProjectionPrefix = "\xffi"
	FeedMark         = 'm' // the section of undelivered changes
	FeedFailure      = 'f' // the section of changes that are set aside
	FeedCursor       = 'p' // the section of delivered log positions

	// A child gets a copy of these two rows, and its parent keeps them.
	DefinitionsKey = "\xffdefs"
	ProgressKey    = "\xffbuilt"
)

// IsProjection reports whether a row belongs to the shard's indexes and feeds.
func IsProjection(r replication.Row) bool { return isDerived(r) || isInherited(r) }

// IsFeedMark reports whether a row records an undelivered change.
func IsFeedMark(r replication.Row) bool { return inSection(r, FeedMark) }

// IsFeedFailure reports whether a row records a change that is set aside.
func IsFeedFailure(r replication.Row) bool { return inSection(r, FeedFailure) }

// IsFeedCursor reports whether a row records how much of an entity's log is delivered.
func IsFeedCursor(r replication.Row) bool { return inSection(r, FeedCursor) }

func inSection(r replication.Row, name byte) bool {
	const section = len(ProjectionPrefix) + 8
	return isDerived(r) && len(r.Key) > section && r.Key[section] == name
}

func isDerived(r replication.Row) bool {
	return r.Entity == "" && bytes.HasPrefix(r.Key, []byte(ProjectionPrefix))
}

func isInherited(r replication.Row) bool {
	return r.Entity == "" && (string(r.Key) == DefinitionsKey || string(r.Key) == ProgressKey)
}

// NeededBy returns a filter for the rows that a child needs of its parent.
func NeededBy(c layout.Child) func(replication.Row) bool {
	taken := TakenBy(c)
	return func(r replication.Row) bool { return isInherited(r) || taken(r) }
}

// ItemIn reads the end of a key: an entity's ID, 0, a name, 0, and the lengths of both in two bytes each.
func ItemIn(key []byte) (id, name string) {
	end := len(key) - 5
	if end < 0 {
		return "", ""
	}
	nameAt := end - int(binary.BigEndian.Uint16(key[end+3:]))
	idAt := nameAt - 1 - int(binary.BigEndian.Uint16(key[end+1:]))
	if idAt < 0 {
		return "", ""
	}
	return string(key[idAt : nameAt-1]), string(key[nameAt:end])
}
