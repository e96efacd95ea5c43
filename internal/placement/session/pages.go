package session

import (
	"slices"

	"github.com/droverhq/drover/internal/protocol"
)

// pageSize is how many records a page has.
const pageSize = 1024

// Records are those of all shards of a type at one revision, by shard, a page after the other. Epoch 0: never granted.
// They are not to be changed.
type Records [][]protocol.ShardRecord

// pages are the records of a type by shard. Whoever reads all of them is lent the pages as they are, so that the
// session does not wait until 100 000 are copied. A page that is lent is replaced by a copy before it changes.
type pages struct {
	pages Records
	lent  []bool // by page
}

func newPages(shards uint32) pages {
	all := make([]protocol.ShardRecord, shards)
	p := pages{pages: slices.Collect(slices.Chunk(all, pageSize))}
	p.lent = make([]bool, len(p.pages))
	return p
}

func (p *pages) at(shard uint32) *protocol.ShardRecord {
	return &p.pages[shard/pageSize][shard%pageSize]
}

func (p *pages) set(shard uint32, r protocol.ShardRecord) {
	page := shard / pageSize
	if p.lent[page] {
		p.pages[page], p.lent[page] = slices.Clone(p.pages[page]), false
	}
	p.pages[page][shard%pageSize] = r
}

// lend returns all records as they are now.
func (p *pages) lend() Records {
	for i := range p.lent {
		p.lent[i] = true
	}
	return slices.Clone(p.pages)
}
