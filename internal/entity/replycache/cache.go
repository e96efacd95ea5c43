// Package replycache keeps the latest replies of an in-memory entity, so that a retry is answered and not applied
// again. It has no goroutine or lock.
package replycache

import (
	"hash/maphash"
	"slices"

	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/encoding/jsonscan"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// MaxEntries and MaxBytes bound a Cache. The latest reply is kept whatever its size.
const MaxEntries, MaxBytes = 64, 1 << 20

// Cache has the commands of one entity, the oldest first. The zero value is empty and takes no memory.
type Cache []*Entry

// Entry is one command and its reply.
type Entry struct {
	id          protocol.Command
	Fingerprint uint64
	Reply       protocol.Reply
}

var seed = maphash.MakeSeed()

// Fingerprint identifies the message in a payload. JSON is hashed by its value, because a client may serialize a retry
// differently.
func Fingerprint(payload []byte) uint64 {
	if keeper.HasFormat(payload, sharding.FormatJSON) {
		return jsonscan.Hash(payload[1:])
	}
	return maphash.Bytes(seed, payload)
}

// Find returns the entry of a command, or nil.
func (c Cache) Find(id protocol.Command) *Entry {
	for _, e := range c {
		if e.id == id {
			return e
		}
	}
	return nil
}

// Add adds a command that has no reply yet, and evicts the oldest if there are too many.
func (c *Cache) Add(id protocol.Command, fingerprint uint64) *Entry {
	e := &Entry{id: id, Fingerprint: fingerprint}
	if len(*c) == MaxEntries {
		*c = slices.Delete(*c, 0, 1)
	}
	*c = append(*c, e)
	return e
}

// Complete stores the reply of a command. A bad message is removed, so that its ID can be used for a corrected one.
func (c *Cache) Complete(e *Entry, reply protocol.Reply) {
	if reply.Status == protocol.StatusBadMessage {
		*c = slices.DeleteFunc(*c, func(other *Entry) bool { return other == e })
		return
	}
	e.Reply = reply
	size := 0
	for _, other := range *c {
		size += len(other.Reply.Payload)
	}
	for size > MaxBytes && len(*c) > 1 && (*c)[0] != e {
		size -= len((*c)[0].Reply.Payload)
		*c = slices.Delete(*c, 0, 1)
	}
}
