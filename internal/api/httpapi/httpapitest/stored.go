package httpapitest

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/entity/listing"
	"github.com/droverhq/drover/internal/entity/watch"
	"github.com/droverhq/drover/sharding"
)

// WatchEntity implements httpapi.EntityWatcher. Every entity gives the same reply twice, then a refusal, and then ends
// the watch with bad-message. The entity "idle" gives the reply and stays open.
func (n *Node) WatchEntity(t sharding.TypeName, id string, _ []byte) (<-chan *watch.Answer, func(), error) {
	if err := n.stored(t); err != nil {
		return nil, nil, err
	}
	reply := &watch.Answer{Reply: []byte("{\"value\":\"\u009b2J\"}"), Sum: [sha256.Size]byte{1}}
	answers := make(chan *watch.Answer, 4)
	answers <- reply
	if id != "idle" {
		answers <- reply
		answers <- &watch.Answer{Refusal: &sharding.EntityError{Code: "closed", Text: "two\nlines"}}
		answers <- &watch.Answer{Err: sharding.ErrBadMessage}
	}
	return answers, func() {}, nil
}

// ListEntities implements httpapi.EntityLister. Shard 0 has OddID, "ada", "b\x1b[2J" and "bob". A partial list skips
// shard 3.
func (n *Node) ListEntities(_ context.Context, q listing.Query) (page listing.Page, err error) {
	page.IDs = slices.DeleteFunc([]string{OddID, "ada", "b\x1b[2J", "bob"}, func(id string) bool {
		return id <= string(q.After.ID) || !strings.HasPrefix(id, q.Prefix)
	})
	if len(page.IDs) > q.Limit {
		page.IDs, page.Next = page.IDs[:q.Limit], &listing.Cursor{ID: cbor.ByteString(page.IDs[q.Limit-1])}
	} else if q.Partial {
		page.Skipped = []sharding.ShardID{3}
	}
	page.Versions = slices.Repeat([]int{1}, len(page.IDs))
	return page, n.stored(q.Type)
}

func (n *Node) stored(t sharding.TypeName) error {
	if n.Err == nil && !slices.Contains(n.types(), t) {
		return fmt.Errorf("%w: %s", sharding.ErrNoType, t)
	}
	return n.Err
}
