package watch

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/entity/dataplane"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/sharding"
)

const (
	callTimeout = 5 * time.Second // in addition to the wait of a poll
	maxBatch    = 1000            // subscriptions that one call adds
)

var errNoSubscription = errors.New("the shard has no owner that takes a subscription")

type place struct {
	typ   sharding.TypeName
	shard sharding.ShardID
}

// subscription is a feed's, at one owner and under one epoch.
type subscription struct {
	feed    *feed
	link    *link
	place   place
	number  uint64
	epoch   sharding.Epoch
	settled chan struct{} // has a token once the owner has accepted it, or it has ended
	ended   atomic.Bool
	err     error // why it has ended; written before ended
}

// link is this node's session at one owner. After any error it is closed, and the next subscription opens a new one.
type link struct {
	hub     *Hub
	to      sharding.Member
	session uint64
	ctx     context.Context
	cancel  context.CancelFunc
	wake    chan struct{} // has a token if there is something to add or remove

	// Hub.mu guards the following.
	subs     map[uint64]*subscription
	numbered uint64
	add      []*subscription
	remove   []uint64
}

// subscribe returns a subscription that the owner has accepted, or an error.
func (h *Hub) subscribe(f *feed) (*subscription, error) {
	shards, err := h.plane.NumShards(f.key.typ)
	if err != nil {
		return nil, err
	}
	separator, err := h.plane.KeySeparator(f.key.typ)
	if err != nil {
		return nil, err
	}
	at := place{f.key.typ, sharding.ShardOfEntity(f.key.id, separator, shards)}
	home := h.plane.Record(at.typ, at.shard)
	if home.Owner.IsZero() {
		return nil, errNoSubscription
	}
	h.mu.Lock()
	l := h.linkTo(home.Owner)
	l.numbered++
	s := &subscription{
		feed: f, link: l, place: at, number: l.numbered, epoch: home.Epoch, settled: make(chan struct{}, 1),
	}
	l.subs[s.number], l.add = s, append(l.add, s)
	signal(l.wake)
	h.mu.Unlock()

	// checkHomes has not seen s if the map advanced just now.
	if now := h.plane.Record(at.typ, at.shard); now.Owner != home.Owner || now.Epoch != home.Epoch {
		h.unsubscribe(s)
	}
	err = rpc.UnlessCutOff(f.ctx, h.plane.CutOff, cutOffGrace, func(ctx context.Context) error {
		select {
		case <-s.settled:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	if err != nil {
		h.unsubscribe(s)
	}
	if s.ended.Load() {
		return nil, s.err
	}
	return s, nil
}

// unsubscribe ends a subscription, which may be nil.
func (h *Hub) unsubscribe(s *subscription) {
	h.mu.Lock()
	defer h.mu.Unlock()
	s.end(errNoSubscription)
}

// end ends a subscription, which may be nil, and wakes its feed. Hub.mu is held.
func (s *subscription) end(why error) {
	if s == nil || s.ended.Load() {
		return
	}
	s.err = why
	s.ended.Store(true)
	l := s.link
	delete(l.subs, s.number)
	l.remove = append(l.remove, s.number)
	signal(l.wake)
	signal(s.settled)
	signal(s.feed.wake)
}

// checkHomes ends the subscriptions whose shards have a new owner or epoch. A former owner that is cut off or paused
// cannot say so itself.
func (h *Hub) checkHomes() {
	byShard := map[place][]*subscription{}
	h.mu.Lock()
	for _, l := range h.links { // unordered: each is checked alone
		for _, s := range l.subs {
			byShard[s.place] = append(byShard[s.place], s)
		}
	}
	h.mu.Unlock()
	for p, subs := range byShard { // unordered: likewise
		home := h.plane.Record(p.typ, p.shard)
		for _, s := range subs {
			if home.Owner != s.link.to || home.Epoch != s.epoch {
				h.unsubscribe(s)
			}
		}
	}
}

// linkTo returns the link to a member, and opens it if necessary. Hub.mu is held.
func (h *Hub) linkTo(to sharding.Member) *link {
	l := h.links[to]
	if l == nil {
		l = &link{hub: h, to: to, session: rand.Uint64(), wake: make(chan struct{}, 1)}
		l.subs = map[uint64]*subscription{}
		l.ctx, l.cancel = context.WithCancel(h.ctx)
		h.links[to] = l
		h.wg.Go(l.sendUpdates)
	}
	return l
}

// close ends the link and its subscriptions. Hub.mu is held.
func (l *link) close() {
	l.cancel()
	if l.hub.links[l.to] == l {
		delete(l.hub.links, l.to)
	}
	for _, s := range slices.Collect(maps.Values(l.subs)) { // unordered: all of them end
		s.end(errNoSubscription)
	}
}

func (l *link) call(timeout time.Duration, method string, request any) (reply notices, err error) {
	ctx, cancel := context.WithTimeout(l.ctx, timeout)
	defer cancel()
	err = l.hub.calls.Query(ctx, l.to, method, request, &reply)
	return reply, err
}

// sendUpdates adds and removes subscriptions at the owner, one call at a time.
func (l *link) sendUpdates() {
	for first := true; ; first = false {
		select {
		case <-l.wake:
		case <-l.ctx.Done():
			return
		}
		u, added := l.nextUpdate(first)
		reply, err := l.call(callTimeout, callUpdate, u)
		if !l.apply(reply, err) {
			return
		}
		for _, s := range added {
			signal(s.settled)
		}
		if first {
			l.hub.wg.Go(l.poll)
		}
	}
}

func (l *link) nextUpdate(first bool) (u update, added []*subscription) {
	l.hub.mu.Lock()
	defer l.hub.mu.Unlock()
	n := min(len(l.add), maxBatch)
	u = update{Session: l.session, Open: first, Remove: l.remove}
	added, l.add, l.remove = l.add[:n], slices.Clone(l.add[n:]), nil
	if len(l.add) > 0 {
		signal(l.wake)
	}
	for _, s := range added {
		if !s.ended.Load() {
			u.Add = append(u.Add, target{s.number, s.feed.key.typ, []byte(s.feed.key.id)})
		}
	}
	return u, added
}

// poll receives notifications until the link fails, or has no subscriptions after an idle wait.
func (l *link) poll() {
	for {
		reply, err := l.call(pollWait+callTimeout, callPoll, l.session)
		l.hub.mu.Lock()
		if len(l.subs) == 0 && len(reply.Changed)+len(reply.Ended) == 0 {
			l.close()
		}
		l.hub.mu.Unlock()
		if !l.apply(reply, err) {
			return
		}
	}
}

// apply handles the outcome of a call, and reports whether the link is still open.
func (l *link) apply(n notices, err error) bool {
	l.hub.mu.Lock()
	defer l.hub.mu.Unlock()
	if err != nil || l.ctx.Err() != nil {
		l.close()
		return false
	}
	for _, number := range n.Changed {
		if s := l.subs[number]; s != nil {
			signal(s.feed.wake)
		}
	}
	for _, number := range n.Ended {
		l.subs[number].end(errNoSubscription)
	}
	for _, number := range n.NotDurable {
		if s := l.subs[number]; s != nil {
			s.end(dataplane.NotDurable(s.feed.key.typ))
		}
	}
	return true
}
