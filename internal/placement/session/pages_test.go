package session

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// TestLentPages: who was lent the records reads them as they were, whatever changes meanwhile.
func TestLentPages(t *testing.T) {
	const shards = 2*pageSize + 1
	p := newPages(shards)
	all := func(r Records) (epochs []sharding.Epoch) {
		for _, page := range r {
			for i := range page {
				epochs = append(epochs, page[i].Epoch)
			}
		}
		return epochs
	}
	want := make([]sharding.Epoch, shards)
	set := func(shard uint32, e sharding.Epoch) {
		p.set(shard, protocol.ShardRecord{Epoch: e})
		want[shard] = e
	}
	set(0, 1)
	set(pageSize, 1)
	first, firstWant := p.lend(), append([]sharding.Epoch(nil), want...)
	set(pageSize, 2)
	set(pageSize+1, 2)
	set(shards-1, 2)
	second, secondWant := p.lend(), append([]sharding.Epoch(nil), want...)
	set(0, 3)
	set(shards-1, 3)
	assert.Equal(t, firstWant, all(first))
	assert.Equal(t, secondWant, all(second))
	assert.Equal(t, want, all(p.lend()))
	assert.EqualValues(t, 3, p.at(shards-1).Epoch)
}
