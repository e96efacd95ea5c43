package watch

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/entity"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/sharding"
)

// RPC methods, both to the owner of a shard.
const (
	callUpdate = "watch.update/1" // update → notices about the subscriptions that were refused
	callPoll   = "watch.poll/1"   // the session's number → notices
)

const (
	pollWait   = 10 * time.Second // after which a poll returns without notices
	sessionTTL = 3 * pollWait     // without a poll
)

// update changes the subscriptions of a session.
type update struct {
	Session uint64   `cbor:"0,keyasint"`
	Open    bool     `cbor:"1,keyasint,omitempty"` // replaces the session that the calling node had before
	Add     []target `cbor:"2,keyasint,omitempty"`
	Remove  []uint64 `cbor:"3,keyasint,omitempty"`
}

type target struct {
	Number uint64            `cbor:"0,keyasint"` // unique within the session
	Type   sharding.TypeName `cbor:"1,keyasint"`
	ID     []byte            `cbor:"2,keyasint"`
}

// notices lists subscriptions by number. They are not repeated: a caller that loses a reply gives up the session.
type notices struct {
	Changed    []uint64 `cbor:"0,keyasint,omitempty"`
	Ended      []uint64 `cbor:"1,keyasint,omitempty"`
	NotDurable []uint64 `cbor:"2,keyasint,omitempty"`
}

var errNoSession = errors.New("the watch session has ended")

// owner serves the sessions of watching nodes, one for each.
type owner struct {
	plane Plane

	mu       sync.Mutex // also guards session.cancels; it is never taken by an entity
	sessions map[sharding.NodeID]*session
	closed   bool
}

type session struct {
	number  uint64
	expiry  *time.Timer
	cancels map[uint64]func()
	wake    chan struct{} // has a token if there are notices
	ended   chan struct{}

	mu      sync.Mutex
	pending map[uint64]bool // true: the subscription has ended
}

func (o *owner) serveUpdate(_ context.Context, from transport.Peer, u update) ([]byte, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	node := from.Member.Node
	if u.Open && !o.closed {
		o.open(node, u.Session)
	}
	s := o.sessions[node]
	if s == nil || s.number != u.Session {
		return nil, errNoSession
	}
	for _, number := range u.Remove {
		s.remove(number)
	}
	var refused notices
	for _, t := range u.Add {
		s.remove(t.Number)
		switch cancel, err := o.plane.Subscribe(t.Type, string(t.ID), func(ended bool) { s.note(t.Number, ended) }); {
		case errors.Is(err, entity.ErrNotDurable):
			refused.NotDurable = append(refused.NotDurable, t.Number)
		case err != nil:
			refused.Ended = append(refused.Ended, t.Number)
		default:
			s.cancels[t.Number] = cancel
		}
	}
	return cbor.Marshal(refused)
}

func (o *owner) servePoll(ctx context.Context, from transport.Peer, number uint64) ([]byte, error) {
	o.mu.Lock()
	s := o.sessions[from.Member.Node]
	o.mu.Unlock()
	if s == nil || s.number != number {
		return nil, errNoSession
	}
	s.expiry.Reset(sessionTTL)
	select {
	case <-s.wake:
	case <-time.After(pollWait):
	case <-s.ended:
		return nil, errNoSession
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	return cbor.Marshal(s.take())
}

// open replaces the session of a node. o.mu is held.
func (o *owner) open(node sharding.NodeID, number uint64) {
	o.end(node)
	s := &session{
		number: number, cancels: map[uint64]func(){}, pending: map[uint64]bool{},
		wake: make(chan struct{}, 1), ended: make(chan struct{}),
	}
	s.expiry = time.AfterFunc(sessionTTL, func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		if o.sessions[node] == s {
			o.end(node)
		}
	})
	o.sessions[node] = s
}

// end ends the session of a node, if it has one. o.mu is held.
func (o *owner) end(node sharding.NodeID) {
	s := o.sessions[node]
	if s == nil {
		return
	}
	delete(o.sessions, node)
	s.expiry.Stop()
	for number := range s.cancels { // unordered: all of them end
		s.remove(number)
	}
	close(s.ended)
}

func (o *owner) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closed = true
	for node := range o.sessions { // unordered: all of them end
		o.end(node)
	}
}

func (s *session) remove(number uint64) {
	if cancel := s.cancels[number]; cancel != nil {
		cancel()
		delete(s.cancels, number)
	}
}

// note runs in an entity's turn.
func (s *session) note(number uint64, ended bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pending[number] = s.pending[number] || ended
	signal(s.wake)
}

func (s *session) take() (n notices) {
	s.mu.Lock()
	defer s.mu.Unlock()
	drain(s.wake)
	for number, ended := range s.pending { // unordered: subscriptions are independent
		if ended {
			n.Ended = append(n.Ended, number)
		} else {
			n.Changed = append(n.Changed, number)
		}
	}
	clear(s.pending)
	return n
}
