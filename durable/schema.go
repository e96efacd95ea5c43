package durable

import (
	"encoding/binary"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/droverhq/drover/internal/data/codec"
)

// A newer program's Apply may set fields that an older program's state lacks. Until the next snapshot, those fields
// exist only in the events. So the first event that a program emits after a snapshot carries the schema of its state,
// and a program takes no snapshot over events whose schema it does not cover. It keeps appending events instead, and
// the newer program replays them all when it returns.

// schema is the version of a state's type (uvarint), followed by a hash of each of its fields in ascending order.
type schema []byte

const fieldHashSize = 4

func schemaOf(version int, t *codec.Type) schema {
	var hashes []uint32
	for _, path := range t.FieldPaths() {
		hashes = append(hashes, uint32(xxhash.Sum64String(path)))
	}
	slices.Sort(hashes)
	s := versioned(version, nil)
	for _, h := range slices.Compact(hashes) {
		s = binary.BigEndian.AppendUint32(s, h)
	}
	return s
}

// covers reports whether s has a higher version than other, or the same version and all of its fields.
func (s schema) covers(other schema) bool {
	version, mine, _ := openVersioned(s)
	otherVersion, wanted, err := openVersioned(other)
	if err != nil || version != otherVersion {
		return err == nil && version > otherVersion
	}
	for h := range slices.Chunk(mine, fieldHashSize) {
		if len(wanted) >= fieldHashSize && slices.Equal(h, wanted[:fieldHashSize]) {
			wanted = wanted[fieldHashSize:]
		}
	}
	return len(wanted) == 0
}

// recentEvents holds the events since the latest snapshot.
type recentEvents struct {
	events []happened
	bytes  int  // of their rows
	tagged bool // one of them carries this program's schema
	// noSnapshot is set if a snapshot by this program would lose what a newer one has stored.
	noSnapshot bool
}

// add appends a stored event of the given size. own is this program's schema.
func (l *recentEvents) add(h happened, size int, own schema) {
	if h.Schema != nil {
		l.tagged = l.tagged || slices.Equal(h.Schema, own)
		l.noSnapshot = l.noSnapshot || !own.covers(h.Schema)
	}
	l.events, l.bytes = append(l.events, h), l.bytes+size
}
