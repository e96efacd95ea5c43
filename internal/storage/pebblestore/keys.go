package pebblestore

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// The keys of the database. A number is four bytes, the highest first.
//
//	s                                     the version of this format (1 byte) and the store's ID
//	m                                     the other stores of the cluster (replication.Roster); any format may have it
//	m 0                                   a later revision of that roster (8 bytes); optional, from cluster version 8 on
//	t name                                the number of a type
//	h type shard                          the head of a shard's log: epoch and position (8 bytes each)
//	h 0 0                                 how far the store has come: see count.go; then an optional checkpoint;
//	                                      in format 4 then the first and the next entry of the node log (8 bytes each)
//	c type shard                          the head of a copy (replication.Head); from format 2 on
//	c type shard position                 a record that is not in the rows yet; the position has 8 bytes
//	l number                              an entry of the node log (nodelog.go); the number has 8 bytes; format 4
//	e                                     empty; some node may not know of a purge yet; any format
//	e type shard                          since when an erasure is pending, in ms (8 bytes), 0 if deferred; any format
//	r type shard, length of id, id, key   a row; the length is an uvarint
//	x                                     the key ranges that are lost, as JSON; empty before format 3
const (
	keyStore  = 's'
	keyRoster = 'm'
	keyType   = 't'
	keyHead   = 'h'
	keyCopy   = 'c'
	keyLog    = 'l'
	keyErase  = 'e'
	keyRow    = 'r'
	keyLost   = 'x'
)

var (
	rosterRevisionKey = []byte{keyRoster, 0}
	unannouncedKey    = []byte{keyErase}
)

const shardPrefix = 1 + 4 + 4

// place is a shard by the number of its type.
type place struct {
	kind  uint32
	shard sharding.ShardID
}

func (p place) compare(o place) int {
	return cmp.Or(cmp.Compare(p.kind, o.kind), cmp.Compare(p.shard, o.shard))
}

func (p place) key(what byte) []byte { return p.appendKey(make([]byte, 0, 64), what) }

func (p place) appendKey(k []byte, what byte) []byte {
	k = binary.BigEndian.AppendUint32(append(k, what), p.kind)
	return binary.BigEndian.AppendUint32(k, uint32(p.shard))
}

// placeIn returns the shard of a key that has one.
func placeIn(key []byte) place {
	return place{binary.BigEndian.Uint32(key[1:]), sharding.ShardID(binary.BigEndian.Uint32(key[5:]))}
}

// entity gives what the keys of an entity's rows begin with.
func (p place) entity(id string) []byte { return p.appendEntity(make([]byte, 0, 64), id) }

func (p place) appendEntity(k []byte, id string) []byte {
	return append(binary.AppendUvarint(p.appendKey(k, keyRow), uint64(len(id))), id...)
}

// idIn gives the entity in the key of a row.
func idIn(key []byte) (string, error) {
	id, _, err := splitRow(key)
	return string(id), err
}

// splitRow gives the entity in the key of a row, and the row's key within the entity.
func splitRow(key []byte) (id, rest []byte, err error) {
	n, used := binary.Uvarint(key[shardPrefix:])
	if used <= 0 || n > uint64(len(key)-shardPrefix-used) {
		return nil, nil, fmt.Errorf("the key %x names no entity", key)
	}
	rest = key[shardPrefix+used:]
	return rest[:n], rest[n:], nil
}

// end gives the least key behind all that begin with a prefix.
func end(prefix []byte) []byte {
	k := bytes.Clone(prefix)
	for i := len(k) - 1; i >= 0; i-- {
		if k[i]++; k[i] != 0 {
			return k[:i+1]
		}
	}
	return nil
}

// head is the end of a shard's log.
type head struct {
	epoch sharding.Epoch
	at    journal.Position
}

const headSize = 16

func (h head) encode() []byte {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, headSize), uint64(h.epoch))
	return binary.BigEndian.AppendUint64(b, uint64(h.at))
}

func decodeHead(b []byte) (head, error) {
	if len(b) < headSize {
		return head{}, fmt.Errorf("the head of a log has %d bytes instead of 16", len(b))
	}
	return head{
		epoch: sharding.Epoch(binary.BigEndian.Uint64(b)),
		at:    journal.Position(binary.BigEndian.Uint64(b[8:])),
	}, nil
}

// read gives a copy of a value, nil where there is none.
func read(db pebble.Reader, key []byte) ([]byte, error) {
	v, closer, err := db.Get(key)
	switch {
	case errors.Is(err, pebble.ErrNotFound):
		return nil, nil
	case err != nil:
		return nil, err
	}
	defer closer.Close()
	return bytes.Clone(v), nil
}
