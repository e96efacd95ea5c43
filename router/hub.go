package router

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/base/queue"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Sender sends frames to nodes, this one included. A frame is head followed by payload.
// The Sender keeps neither of them. Frames to one node arrive in order, or the last
// ones of them are lost. An error means that the frame surely does not arrive: ErrBusy
// if there is no room for it now, any other if the node cannot be reached.
type Sender interface {
	Send(to sharding.Member, head, payload []byte) error
	// SendNow sends a frame only if there is a connection. If there is none, SendNow begins to make one
	// and returns an error. Send would take the frame, and lose it if the connection cannot be made.
	SendNow(to sharding.Member, head, payload []byte) error
}

// withdrawer is a Sender that also keeps the asks whose callers have gone, as a node's does. With any other Sender,
// such asks run.
type withdrawer interface {
	// Withdraw tells a node not to start an ask of this node, whose deadline is left from now.
	Withdraw(to sharding.Member, ask uint64, left time.Duration)
	// SkipWithdrawn reports whether an ask was withdrawn, and then counts it as skipped.
	SkipWithdrawn(from sharding.Member, ask uint64) bool
}

// DeadLetter is a message that no routee got.
type DeadLetter struct {
	Path   string
	From   sharding.Member // whose router sent it
	Ask    bool
	Bytes  int // of the payload, which is not kept
	Reason string
}

// Config makes a Hub.
type Config struct {
	Self   sharding.Member // its incarnation is for dead letters alone
	Sender Sender
	Now    func() sharding.Instant // monotonic
	Logger *slog.Logger
	// DeadLetter gets every message that no routee got. It must not block.
	DeadLetter func(DeadLetter)
}

// Hub is a node's part of all routers: its routees, its agent and its routers.
// Its methods may be called from any goroutine.
type Hub struct {
	cfg     Config
	routees routees
	replies replies
	asks    queue.Asks[*protocol.RouteReply, struct{}]

	withdrawer withdrawer // cfg.Sender, or nil

	mu      sync.Mutex
	members []Member
	// broken has the nodes to which a connection broke. For each it has the id of
	// the first probe that was sent there since, or 0 before that.
	broken  map[sharding.Member]uint64
	routers []*Router
	asked   uint64 // id of the latest question about depths
	ticking bool
	closed  bool
	// changed is closed when the members, the broken connections or the routers change. While somebody waits
	// for routees it is also closed with each answer about depths.
	changed chan struct{}

	ctx    context.Context
	cancel context.CancelFunc
	work   sync.WaitGroup
}

// NewHub makes a hub. It has no members before SetMembers.
func NewHub(cfg Config) *Hub {
	h := &Hub{cfg: cfg, broken: map[sharding.Member]uint64{}, changed: make(chan struct{})}
	h.withdrawer, _ = cfg.Sender.(withdrawer)
	h.routees.init(h)
	h.replies.init(h)
	h.ctx, h.cancel = context.WithCancel(context.Background())
	return h
}

// Close ends the routees once their mailboxes are empty, or when ctx ends. Then it ends
// the routers, and asks that still wait get ErrGone. If it returns an error, the contexts
// of the handlers have ended. Another Close waits for those that are still at work.
func (h *Hub) Close(ctx context.Context) error {
	h.mu.Lock()
	h.closed = true
	h.wake() // handlers that wait for routees
	routers := slices.Clone(h.routers)
	h.mu.Unlock()
	err := h.routees.close(ctx) // first: their handlers may send on
	for _, r := range routers {
		r.Stop()
	}
	if err == nil { // else those who are still at work have answers to give, until another Close
		h.replies.close(ctx)
	}
	h.cancel()
	h.asks.FailAll()
	h.work.Wait()
	return err
}

// Routers lists the open routers, in the order in which they were made.
func (h *Hub) Routers() []*Router {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.routers)
}

// Gone tells the hub that the cluster has given a node up, because it was killed. Asks that wait for an answer
// from there get ErrGone. Do not call it for a node that ends in order, because that one still answers.
func (h *Hub) Gone(m sharding.Member) {
	h.asks.Lose(m, nil)
	h.replies.lose(m)
}

// SetMembers replaces the nodes that messages may go to, this one included.
func (h *Hub) SetMembers(members []Member) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.members = slices.Clone(members)
	for m := range h.broken { // unordered: each by itself
		if !slices.ContainsFunc(members, func(o Member) bool { return o.Member == m }) {
			delete(h.broken, m)
		}
	}
	h.update()
}

// PeerDown tells the hub that the connection to another node broke. The hub then
// uses that node only if no other is left.
func (h *Hub) PeerDown(m sharding.Member) { h.setBroken(m, true) }

// PeerUp tells the hub that there is a connection again. Answers that wait for it go out.
func (h *Hub) PeerUp(m sharding.Member) {
	h.setBroken(m, false)
	select {
	case h.replies.wake <- struct{}{}:
	default:
	}
}

func (h *Hub) setBroken(m sharding.Member, broken bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	_, was := h.broken[m]
	if was == broken || broken && !slices.ContainsFunc(h.members, func(o Member) bool { return o.Member == m }) {
		return
	}
	if broken {
		h.broken[m] = 0
	} else {
		delete(h.broken, m)
	}
	h.update()
}

// update gives every router its view of the members; h.mu is held.
func (h *Hub) update() {
	for _, r := range h.routers {
		r.update()
	}
	h.wake()
}

// wake makes everybody look again who waits for routees. The caller holds h.mu.
func (h *Hub) wake() {
	close(h.changed)
	h.changed = make(chan struct{})
}

// tickEvery is how often the hub looks for work that is due.
const tickEvery = 20 * time.Millisecond

// retryEvery is how often the hub tries again to reach a node to which the connection broke.
const retryEvery = time.Second

func (h *Hub) tick() {
	ticker := time.NewTicker(tickEvery)
	defer ticker.Stop()
	var retryAt sharding.Instant
	for {
		select {
		case <-h.ctx.Done():
			return
		case <-ticker.C:
		}
		now := h.cfg.Now()
		due := h.refresh(now)
		if now >= retryAt {
			retryAt = now.Add(retryEvery)
			due = append(due, h.retry()...)
		}
		for _, q := range due {
			_ = h.send(q.to, &q.DepthQuery) // said there; the next question comes soon
		}
	}
}

// inquiry is a question to a node about its depths. The hub sends it without its
// lock, because a Sender may call the hub.
type inquiry struct {
	to sharding.Member
	protocol.DepthQuery
}

// refresh returns the questions about depths that are due, and forgets depths that
// are stale. A node gets one question if it has room for all paths.
func (h *Hub) refresh(now sharding.Instant) (out []*inquiry) {
	h.mu.Lock()
	defer h.mu.Unlock()
	questions := map[sharding.Member]*inquiry{}
	for _, r := range h.routers {
		for _, t := range r.refresh(now) {
			q := questions[t.member]
			if q == nil || len(q.Paths) == protocol.MaxPaths {
				h.asked++
				q = &inquiry{t.member, protocol.DepthQuery{ID: h.asked}}
				questions[t.member], out = q, append(out, q)
			}
			if !slices.Contains(q.Paths, r.path) {
				q.Paths = append(q.Paths, r.path)
			}
			t.asked(q.ID, now)
		}
	}
	return out
}

// retry returns probes for nodes that get nothing else. The hub uses a node again once it has
// answered one. A new connection alone says less, and the news of it may be older than the break.
func (h *Hub) retry() (out []*inquiry) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, m := range h.members {
		if first, broken := h.broken[m.Member]; broken {
			h.asked++
			if first == 0 {
				h.broken[m.Member] = h.asked
			}
			out = append(out, &inquiry{m.Member, protocol.DepthQuery{ID: h.asked}})
		}
	}
	return out
}

func (h *Hub) send(to sharding.Member, m protocol.Message) error {
	frame, err := protocol.AppendFrame(nil, m)
	if err == nil {
		err = h.cfg.Sender.Send(to, frame, nil)
	}
	if err != nil {
		h.cfg.Logger.Debug("a frame of the routers could not be sent", "to", to, "kind", m.FrameKind(), "error", err)
	}
	return err
}

// reply answers an Ask whose time is up at until; zero means that it has no
// deadline. An answer to this node needs no frame, but it must be a copy: the
// routee may use its memory again, and the asker may write into its own.
func (h *Hub) reply(to sharding.Member, r *protocol.RouteReply, until time.Time) {
	switch size := len(r.Payload); {
	case size <= protocol.MaxPayload:
	case r.Status == protocol.RouteOK:
		r.Status = protocol.RouteFailed
		r.Payload = fmt.Appendf(nil, "the routee has handled the message, "+
			"but its answer of %d bytes is above the limit of %d", size, protocol.MaxPayload)
	default: // the text of an error
		r.Payload = r.Payload[:protocol.MaxPayload]
	}
	if to.Node == h.cfg.Self.Node {
		r.Payload = bytes.Clone(r.Payload)
		h.asks.End(r.Ask, r)
		return
	}
	head, err := protocol.AppendFrame(nil, &protocol.RouteReply{Ask: r.Ask, Status: r.Status})
	if err == nil {
		err = h.replies.send(to, head, r.Payload, until)
	}
	if err != nil { // the asker has a deadline
		h.cfg.Logger.Debug("dropped a reply: it could not be sent, and the retry queue is full", "to", to, "error",
			err)
	}
}

// Handle takes a frame that the hub of another node, or this one, has sent. It does not block.
// The hub may use the frame only during the call. An error says what is wrong with the frame.
func (h *Hub) Handle(from sharding.Member, frame []byte) error {
	kind, err := protocol.KindOf(frame)
	if err != nil {
		return err
	}
	if kind == protocol.FrameRoute {
		m, err := protocol.DecodeRoute(frame)
		if err == nil {
			h.routees.deliver(from, &m)
		}
		return err
	}
	m, err := protocol.DecodeFrame(frame)
	if err != nil {
		return err
	}
	switch m := m.(type) {
	case *protocol.RouteReply:
		m.Payload = bytes.Clone(m.Payload)
		h.asks.End(m.Ask, m)
	case *protocol.DepthQuery:
		h.routees.tellDepths(from, m)
	case *protocol.Depths:
		h.mu.Lock()
		defer h.mu.Unlock()
		if probe := h.broken[from]; probe != 0 && m.ID >= probe {
			delete(h.broken, from)
			h.update()
		}
		for _, r := range h.routers {
			depth := uint64(protocol.NoDepth) // there is no such routee, or not any more
			for _, d := range m.Depths {
				if d.Path == r.path {
					depth = d.Depth
				}
			}
			r.answered(from, m.ID, depth)
		}
	default:
		return fmt.Errorf("a %s is for no router", kind)
	}
	return nil
}

func (h *Hub) dead(path string, from sharding.Member, ask bool, bytes int, reason string) {
	from.Node = sharding.NodeID(strings.Clone(string(from.Node)))
	// Names of a frame keep the whole frame in memory, so dead clones them.
	h.cfg.DeadLetter(DeadLetter{Path: strings.Clone(path), From: from, Ask: ask, Bytes: bytes, Reason: reason})
}

// outcome turns a reply into what Ask returns.
func outcome(node sharding.NodeID, path string, r *protocol.RouteReply) ([]byte, error) {
	if r == nil {
		return nil, fmt.Errorf("no answer to %s: node %s: %w", path, node, ErrGone)
	}
	switch r.Status {
	case protocol.RouteOK:
		return r.Payload, nil
	case protocol.RouteFailed:
		return nil, &RouteeError{Node: node, Text: string(r.Payload)}
	case protocol.RouteBadMessage:
		why := strings.TrimPrefix(string(r.Payload), sharding.ErrBadMessage.Error()+": ")
		return nil, relayed{fmt.Errorf("%w: %s", sharding.ErrBadMessage, why)}
	case protocol.RouteNoRoutee:
		return nil, &NoRouteeError{Node: node, Path: path}
	case protocol.RouteBusy, protocol.RouteLate:
		return nil, relayed{fmt.Errorf("%w: node %s: %s", ErrBusy, node, r.Payload)}
	case protocol.RouteCut:
		return nil, fmt.Errorf("no answer to %s: node %s has ended: %w", path, node, ErrGone)
	}
	return nil, errors.New("the reply has a status that this release does not know")
}
