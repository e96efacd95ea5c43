package durable

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/droverhq/drover/internal/data/delta"
	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/sharding"
)

// An entity that replies with most of its state would store that again for every idempotency key. So large replies
// form chains: the first is stored whole, and each later one as a delta from the one before. A record names its link.
//
// A link has the form of a record, so expiry and purges need no other code. Its key is shorter: k, the chain's ID (8)
// and its number (1). All links of a chain expire together, and no earlier than the records that name them.

// replyChain is a chain that can take further replies.
type replyChain struct {
	deltaChain
	id    uint64
	until int64
	last  []byte
}

// maxReplyChains is how many forms of replies an entity can alternate between. Each keeps one reply in memory.
const maxReplyChains = 2

const linkKeySize = 10

var errBrokenReply = errors.New("the request has run, but a part of its stored reply is missing")

// link moves the reply of a record, which will be stored under a key, into a chain. It returns the chains to keep.
func (r *record) link(key []byte, chains []replyChain, retryFor time.Duration, out *output) []replyChain {
	chains = slices.DeleteFunc(chains, func(c replyChain) bool { return c.until < r.Until || c.rows == maxDeltas })
	limit := deltaChain{maxDeltas, max(len(r.Reply), batchBytes)} // only a retry reads the chain, so it may be long
	var c replyChain
	var stored []byte
	for i := len(chains) - 1; i >= 0 && stored == nil; i-- {
		stored = chains[i].extend(chains[i].last, r.Reply, limit)
		if stored != nil {
			c = chains[i]
			chains = slices.Delete(chains, i, i+1)
		}
	}
	if stored == nil {
		c.id = xxhash.Sum64(binary.BigEndian.AppendUint64(slices.Clip(key), uint64(r.Until)))
		c.until, stored = after(r.Until, retryFor/8), r.Reply
		chains = slices.Delete(chains, 0, max(len(chains)-maxReplyChains+1, 0))
		out.write(sharding.Row{Key: []byte{rowLinks}, Value: []byte{1}})
	}
	// A caller in the same process owns the reply, and may change it.
	c.last, r.Reply, r.Link = append(c.last[:0], r.Reply...), nil, append(keyOf(rowRecord, c.id), byte(c.rows))
	out.write((&record{Until: c.until, Reply: stored}).row(r.Link))
	return append(chains, c)
}

// unlink reads the reply of a record from its chain.
func (r *record) unlink(stored keeper.Reader) error {
	if len(r.Link) != linkKeySize {
		return errBrokenReply
	}
	links := int(r.Link[linkKeySize-1]) + 1
	rows, err := stored.Rows(r.Link[:linkKeySize-1], links)
	if err != nil {
		return err
	} else if len(rows) != links || !bytes.Equal(rows[links-1].Key, r.Link) {
		return errBrokenReply
	}
	chain := make([][]byte, links)
	for i, row := range rows {
		var link record
		if err := rowDecoding.Unmarshal(row.Value, &link); err != nil {
			return err
		}
		if link.Refused != nil { // a purge has reached the link before the record
			r.Refused = link.Refused
			return nil
		}
		chain[i] = link.Reply
	}
	r.Reply = chain[0]
	if links > 1 {
		r.Reply, err = delta.Apply(nil, chain[0], chain[1:])
	}
	return err
}

// openChains returns the chains that are in memory.
func (rs *records) openChains() []replyChain {
	if rs.index == nil {
		return nil
	}
	return rs.index.chains
}

// closeChains precedes each step of a purge.
func (rs *records) closeChains() {
	if rs.index != nil {
		rs.index.chains = nil
	}
}

// size returns the bytes of the replies that are kept in memory.
func (rs *records) size() (n int) {
	for _, c := range rs.openChains() {
		n += cap(c.last)
	}
	return n
}
