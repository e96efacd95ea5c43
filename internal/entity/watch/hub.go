package watch

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"sync"
	"sync/atomic"

	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Plane is the node's data plane.
type Plane interface {
	CheckStored(t sharding.TypeName) error
	Ask(ctx context.Context, t sharding.TypeName, id string, payload []byte, c protocol.Command) ([]byte, error)
	CutOff() bool
	NumShards(sharding.TypeName) (uint32, error)
	KeySeparator(sharding.TypeName) (string, error)
	Record(sharding.TypeName, sharding.ShardID) protocol.ShardRecord
	MapAdvances() (advanced <-chan struct{}, stop func())
	Subscribe(t sharding.TypeName, id string, notify func(ended bool)) (cancel func(), err error)
}

// Caller makes calls to members, including the local one.
type Caller interface {
	Query(ctx context.Context, to sharding.Member, method string, request, reply any) error
}

// Answer is one result of a watched command. It is shared between watchers, and must not be changed.
type Answer struct {
	Reply   []byte                // JSON on one line; nil if the command was refused
	Refusal *sharding.EntityError // without a code if the command has failed
	Sum     [sha256.Size]byte     // equal for equal answers
	Err     error                 // ends the watch; the other fields are then empty
}

// Hub runs the watches of a node, and serves the subscriptions of all nodes to this one's entities.
type Hub struct {
	plane  Plane
	calls  Caller
	owner  *owner
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	tailBytes atomic.Int64 // see follow.go

	mu    sync.Mutex // also guards the watchers of feeds, and the contents of links
	feeds map[key]*feed
	links map[sharding.Member]*link
}

// key identifies a feed.
type key struct {
	typ     sharding.TypeName
	id      string
	payload string // empty for a log
}

// New starts a Hub and registers its RPC handlers.
func New(plane Plane, calls Caller, mux *rpc.Mux) *Hub {
	h := &Hub{plane: plane, calls: calls, feeds: map[key]*feed{}, links: map[sharding.Member]*link{}}
	h.ctx, h.cancel = context.WithCancel(context.Background())
	h.owner = &owner{plane: plane, sessions: map[sharding.NodeID]*session{}}
	mux.Handle(callUpdate, rpc.Decoded(h.owner.serveUpdate))
	mux.Handle(callPoll, rpc.Decoded(h.owner.servePoll))
	h.wg.Go(h.pollWhileCutOff)
	advanced, stop := plane.MapAdvances()
	h.wg.Go(func() {
		defer stop()
		for {
			select {
			case <-advanced:
				h.checkHomes()
			case <-h.ctx.Done():
				return
			}
		}
	})
	return h
}

// Close ends all feeds and sessions. Open watches get no further answers.
func (h *Hub) Close() {
	h.mu.Lock()
	h.cancel()
	h.mu.Unlock()
	h.owner.close()
	h.wg.Wait()
}

// WatchEntity watches a reading command, given as JSON, until stop is called. The first answer is read after the call.
// The channel holds only the latest answer, so a slow receiver skips some, and may then get the same one twice.
//
// Before the first answer, any failed read ends the watch. Afterwards an unavailable entity is retried.
func (h *Hub) WatchEntity(t sharding.TypeName, id string, command []byte) (
	answers <-chan *Answer, stop func(), err error,
) {
	if err := h.plane.CheckStored(t); err != nil {
		return nil, nil, err
	}
	if _, err := h.plane.NumShards(t); err != nil {
		return nil, nil, err
	}
	payload := bytes.NewBuffer([]byte{byte(keeper.FormatRead), byte(sharding.FormatJSON)})
	if err := json.Compact(payload, command); err != nil {
		return nil, nil, err
	}
	k := key{t, id, payload.String()}

	h.mu.Lock()
	defer h.mu.Unlock()
	if h.ctx.Err() != nil {
		return nil, nil, errClosed
	}
	f := h.feeds[k]
	if f == nil {
		f = h.newFeed(k)
		h.wg.Go(f.run)
	}
	w := &watcher{answers: make(chan *Answer, 1), joined: f.reads}
	f.watchers[w] = struct{}{}
	signal(f.wake)
	return w.answers, func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		f.remove(w)
	}, nil
}

// newFeed adds a feed, which the caller runs. h.mu is held.
func (h *Hub) newFeed(k key) *feed {
	f := &feed{hub: h, key: k, wake: make(chan struct{}, 1), watchers: map[*watcher]struct{}{}}
	f.ctx, f.cancel = context.WithCancel(h.ctx)
	h.feeds[k] = f
	return f
}

// signal puts a token into a channel that has room for one.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// drain empties a channel that has room for one value.
func drain[T any](c <-chan T) {
	select {
	case <-c:
	default:
	}
}
