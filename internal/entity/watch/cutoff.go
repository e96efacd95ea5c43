package watch

import (
	"context"
	"errors"
	"time"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A node that is cut off gets neither notifications nor new shard maps, so its feeds would look idle. They read
// periodically instead. A feed whose entity is still reachable continues. The others end their streams, and the
// clients reconnect to another node.

const (
	cutOffGrace   = time.Second // how long a read or a subscription may take on such a node
	cutOffCheck   = 250 * time.Millisecond
	cutOffRereads = 2 * time.Second // the interval of the reads
)

// pollWhileCutOff wakes all feeds periodically while the node is cut off.
func (h *Hub) pollWhileCutOff() {
	for pause := cutOffCheck; wait.For(h.ctx, pause) == nil; {
		h.mu.Lock()
		idle := len(h.feeds) == 0
		h.mu.Unlock()
		if pause = cutOffCheck; idle || !h.plane.CutOff() {
			continue
		}
		pause = cutOffRereads
		h.mu.Lock()
		for _, f := range h.feeds { // unordered: each is woken
			signal(f.wake)
		}
		h.mu.Unlock()
	}
}

// ask sends a read to an entity. It returns rpc.ErrCutOff if the read stalls on a node that is cut off.
func (h *Hub) ask(ctx context.Context, t sharding.TypeName, id string, payload []byte) (reply []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	err = rpc.UnlessCutOff(ctx, h.plane.CutOff, cutOffGrace, func(ctx context.Context) (err error) {
		reply, err = h.plane.Ask(ctx, t, id, payload, protocol.Command{})
		return err
	})
	return reply, err
}

// cutOffBy reports whether a failed read should end the streams of a feed instead of being retried.
func (h *Hub) cutOffBy(err error) bool {
	return err != nil && (errors.Is(err, rpc.ErrCutOff) || h.plane.CutOff())
}
