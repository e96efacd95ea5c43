package router

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/cespare/xxhash/v2"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Defaults of the options.
const (
	DefaultMailboxDepthRefresh    = 200 * time.Millisecond
	DefaultMailboxDepthStaleAfter = time.Second
	// DefaultAskTimeout bounds an Ask whose context has no deadline.
	DefaultAskTimeout = 30 * time.Second
)

// Option shapes a router.
type Option func(*options)

type options struct {
	name, role     string
	refresh, stale time.Duration
	key            func(payload []byte) string
	typedKey       any // func(M) string, which New knows
}

// Name is what metrics call the router, which count none without a name, and
// drover router list. No other router that is open may have it.
func Name(name string) Option { return func(o *options) { o.name = name } }

// Role takes only nodes that have a role. Default: any node.
func Role(role string) Option { return func(o *options) { o.role = role } }

// MailboxDepthRefresh is how often SmallestMailbox asks for depths. Default 200 ms.
func MailboxDepthRefresh(d time.Duration) Option { return func(o *options) { o.refresh = d } }

// MailboxDepthStaleAfter is how old a depth may be before its node is passed over.
// 0 keeps reports for ever. Default 1 s. It must not be shorter than the refresh.
func MailboxDepthStaleAfter(d time.Duration) Option { return func(o *options) { o.stale = d } }

// ExtractPayloadKey gives ConsistentHashing the key of a payload, for routers made by Open.
func ExtractPayloadKey(f func(payload []byte) string) Option {
	return func(o *options) { o.key = f }
}

func (o *options) check(path string, s Strategy) error {
	if err := checkPath(path); err != nil {
		return fmt.Errorf("router: %w", err)
	}
	switch {
	case strategyNames[s] == "":
		return fmt.Errorf("router %s: there is no %s: take RoundRobin, Random, ConsistentHashing, SmallestMailbox "+
			"or Broadcast", path, s)
	case s == ConsistentHashing && o.key == nil:
		return fmt.Errorf("router %s: consistent-hashing needs a function that takes the key from a message: "+
			"router.ExtractKey for New, router.ExtractPayloadKey for Open", path)
	case !utf8.ValidString(o.name):
		return fmt.Errorf("router %s: the name %q is not UTF-8, as metrics need it", path, o.name)
	case o.refresh <= 0:
		return fmt.Errorf("router %s: mailbox_depth_refresh is %s: it must be above 0", path, o.refresh)
	case o.stale < 0:
		return fmt.Errorf("router %s: mailbox_depth_stale_after is %s: it must be 0 (reports are kept for ever) "+
			"or more", path, o.stale)
	case o.stale > 0 && o.stale < o.refresh:
		return fmt.Errorf("router %s: mailbox_depth_stale_after (%s) is shorter than mailbox_depth_refresh (%s): "+
			"every report would be stale before the next", path, o.stale, o.refresh)
	}
	return nil
}

// Router spreads payloads. Its methods may be called from any goroutine. New
// makes one that knows messages by their Go types.
type Router struct {
	hub     *Hub
	path    string
	opts    options
	table   table
	head    []byte           // of the frame of a Tell; its payload follows
	due     sharding.Instant // when depths are asked for next; the hub's lock guards it and gates
	gates   int              // how many wait for routees
	stopped atomic.Bool
	skew    skew
}

// Open makes a router of payloads, which begin with a sharding.Format. The error says which option is wrong.
func Open(h *Hub, path string, s Strategy, opts ...Option) (*Router, error) {
	o := options{refresh: DefaultMailboxDepthRefresh, stale: DefaultMailboxDepthStaleAfter}
	for _, set := range opts {
		set(&o)
	}
	if err := o.check(path, s); err != nil {
		return nil, err
	}
	head, err := protocol.AppendFrame(nil, &protocol.Route{Path: path})
	if err != nil {
		return nil, err
	}
	r := &Router{hub: h, path: path, opts: o, table: table{strategy: s, self: h.cfg.Self.Node}, head: head}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed {
		return nil, ErrStopped
	}
	if o.name != "" && slices.ContainsFunc(h.routers, func(other *Router) bool { return other.opts.name == o.name }) {
		return nil, fmt.Errorf("router %s: the name %q is taken by another router of this node", path, o.name)
	}
	h.routers = append(h.routers, r)
	r.update()
	if !h.ticking {
		h.ticking = true
		h.work.Go(h.tick)
	}
	return r, nil
}

// Stop ends the router. Tell and Ask then return ErrStopped. Routees, and answers that are on their way, go on.
func (r *Router) Stop() {
	if r.stopped.Swap(true) {
		return
	}
	r.hub.mu.Lock()
	defer r.hub.mu.Unlock()
	r.hub.routers = slices.DeleteFunc(slices.Clone(r.hub.routers), func(o *Router) bool { return o == r })
	r.hub.wake() // who waits for its routees
}

// Path is where the routees are registered.
func (r *Router) Path() string { return r.path }

// Name is the router's name in metrics, or empty if it has none.
func (r *Router) Name() string { return r.opts.name }

// Role is the role that nodes need, or empty if the router takes any node.
func (r *Router) Role() string { return r.opts.role }

// Strategy is how the router picks a node.
func (r *Router) Strategy() Strategy { return r.table.strategy }

// update takes over the hub's members. The caller holds the hub's lock.
func (r *Router) update() {
	members := r.hub.members
	if r.opts.role != "" {
		members = slices.DeleteFunc(slices.Clone(members), func(m Member) bool {
			return !slices.Contains(m.Roles, r.opts.role)
		})
	}
	r.table.update(members, func(m sharding.Member) bool { _, broken := r.hub.broken[m]; return broken })
}

// refresh forgets depths that are stale, and returns the nodes to ask now. The caller holds the hub's lock.
func (r *Router) refresh(now sharding.Instant) []*target {
	if !r.asks() {
		return nil
	}
	all := r.table.set.Load().all
	if r.opts.stale > 0 {
		for _, t := range all {
			if told := sharding.Instant(t.told.Load()); told > 0 && now.Sub(told) > r.opts.stale {
				t.forget()
			}
		}
	}
	if now < r.due {
		return nil
	}
	every := r.opts.refresh
	if r.gates > 0 {
		every = min(every, DefaultMailboxDepthRefresh)
	}
	r.due = now.Add(every)
	return all
}

// answered notes a depth that a node has reported. The caller holds the hub's lock.
func (r *Router) answered(from sharding.Member, id, depth uint64) {
	if !r.asks() { // any more
		return
	}
	for _, t := range r.table.set.Load().all {
		if t.member == from {
			t.answered(id, depth)
		}
	}
	if r.gates > 0 {
		r.hub.wake()
	}
}

// Tell sends a payload to one routee, or with Broadcast to all, and waits for no answer. The payload
// arrives at most once. An error says that it surely was not sent: ErrNoRoutees, ErrBusy or ErrStopped.
// After the first two it is a dead letter. So is a broadcast that only some of the nodes got.
func (r *Router) Tell(payload []byte) error { return r.tell(r.keyOf(payload), payload) }

// Ask sends a payload to one routee and waits for its answer, for 30 s if ctx has
// no deadline. With Broadcast use AskAll. If ctx is canceled while the message waits in a node's mailbox, the routee
// skips it, provided that the node learns of that in time.
//
// A *RouteeError is the handler's own error. After ErrNoRoutees, ErrNoRoutee,
// ErrBusy, sharding.ErrBadMessage and ErrStopped the message was surely not begun.
// After ErrGone and the context's error the outcome is unknown.
func (r *Router) Ask(ctx context.Context, payload []byte) ([]byte, error) {
	return r.ask(ctx, r.keyOf(payload), payload)
}

func (r *Router) keyOf(payload []byte) string {
	if r.opts.key == nil || r.table.strategy != ConsistentHashing {
		return ""
	}
	return r.opts.key(payload)
}

// parcel is a message on its way out. Its frame has two parts, so the payload is copied only if it has to wait.
type parcel struct {
	ask      uint64 // 0: a Tell
	deadline int64
	head     []byte // of the frame; the payload follows
	payload  []byte
}

func (r *Router) tell(key string, payload []byte) error {
	if r.stopped.Load() {
		return ErrStopped
	}
	if err := checkSize(payload); err != nil {
		return err
	}
	p := &parcel{head: r.head, payload: payload}
	if r.table.strategy == Broadcast {
		return r.tellAll(p)
	}
	_, err := r.send(p, key)
	return err
}

func checkSize(payload []byte) error {
	if len(payload) > protocol.MaxPayload {
		return fmt.Errorf("%w: it has %d bytes, at most %d are allowed",
			sharding.ErrBadMessage, len(payload), protocol.MaxPayload)
	}
	return nil
}

// question makes the parcel of an Ask.
func (r *Router) question(ctx context.Context, ask uint64, payload []byte) (p *parcel, err error) {
	p = &parcel{ask: ask, deadline: left(ctx), payload: payload}
	if err = checkSize(payload); err == nil {
		p.head, err = protocol.AppendFrame(nil, &protocol.Route{Path: r.path, Ask: ask, Deadline: p.deadline})
	}
	return p, err
}

// hand gives a message to a node. If that is this node, the message needs no frame. All else is the same.
func (r *Router) hand(p *parcel, t *target) error {
	if t.local {
		r.hub.routees.deliver(t.member, &protocol.Route{Path: r.path, Ask: p.ask, Deadline: p.deadline,
			Payload: p.payload})
		return nil
	}
	return r.hub.cfg.Sender.Send(t.member, p.head, p.payload)
}

// send picks a node and sends a message there. If the node cannot be reached, it
// surely has not got the message, and send tries another one.
func (r *Router) send(p *parcel, key string) (t *target, err error) {
	var hash uint64
	if r.table.strategy == ConsistentHashing {
		hash = xxhash.Sum64String(key)
		r.watchSkew(hash)
	}
	for range maxTries {
		if t = r.table.pick(hash); t == nil {
			err = r.nobody()
			break
		}
		if p.ask != 0 && !r.awaits(p.ask, t) {
			err = r.nobody()
			continue
		}
		t.sent.Add(1)
		if err = r.hand(p, t); err == nil {
			return t, nil
		}
		t.sent.Add(-1)
		if err = r.unsent(t, err); errors.Is(err, ErrBusy) {
			break
		}
	}
	if p.ask == 0 || !errors.Is(err, ErrBusy) { // as where the mailbox is full
		r.hub.dead(r.path, r.hub.cfg.Self, p.ask != 0, len(p.payload), err.Error())
	}
	return nil, err
}

// nobody returns the error for a router that has no node left.
func (r *Router) nobody() error {
	r.hub.mu.Lock()
	alone := len(r.hub.members) == 0
	r.hub.mu.Unlock()
	if alone {
		return fmt.Errorf("%w for %s: this one has not joined a cluster yet, or leaves it", ErrNoRoutees, r.path)
	}
	if r.opts.role != "" {
		return fmt.Errorf("%w for %s, with the role %s", ErrNoRoutees, r.path, r.opts.role)
	}
	return fmt.Errorf("%w for %s", ErrNoRoutees, r.path)
}

// awaits notes from which node an ask expects its answer. It returns false if the
// node has gone since it was picked. The hub ends the asks to a node after it has
// taken the node out of the set, so it may have done that before this ask was noted.
func (r *Router) awaits(ask uint64, t *target) bool {
	r.hub.asks.Of(ask, t.member)
	return slices.Contains(r.table.set.Load().all, t)
}

// maxTries bounds how many nodes that cannot be reached a message is tried on.
const maxTries = 8

// unsent turns the error of a Sender into the one that the sender of the message
// gets. The router passes over a node that cannot be reached from now on.
func (r *Router) unsent(t *target, err error) error {
	if errors.Is(err, ErrBusy) {
		return relayed{fmt.Errorf("%w: too many messages are queued for node %s", ErrBusy, t.member.Node)}
	}
	r.hub.PeerDown(t.member)
	return fmt.Errorf("%w: node %s: %w", ErrNoRoutees, t.member.Node, err)
}

// tellAll returns an error only if no node got the message, because its caller may
// then send it again. If only some nodes got it, it is a dead letter for the others.
func (r *Router) tellAll(p *parcel) (err error) {
	s, got := r.table.set.Load(), 0
	if len(s.all) == 0 {
		err = r.nobody()
	}
	for _, t := range s.spared() {
		err = errors.Join(err, t.away())
	}
	for _, t := range s.take {
		if one := r.hand(p, t); one != nil {
			err = errors.Join(err, r.unsent(t, one))
			continue
		}
		t.sent.Add(1)
		got++
	}
	if err != nil {
		r.hub.dead(r.path, r.hub.cfg.Self, false, len(p.payload), err.Error())
	}
	if got > 0 {
		return nil
	}
	return err
}

func (r *Router) ask(ctx context.Context, key string, payload []byte) ([]byte, error) {
	if r.table.strategy == Broadcast {
		return nil, fmt.Errorf("router %s broadcasts: AskAll collects all answers", r.path)
	}
	if err := r.mayAsk(ctx); err != nil {
		return nil, err
	}
	ctx, cancel := bounded(ctx)
	defer cancel()
	id, ch := r.hub.asks.Begin()
	defer r.hub.asks.Forget(id)
	p, err := r.question(ctx, id, payload)
	if err != nil {
		return nil, err
	}
	t, err := r.send(p, key)
	if err != nil {
		return nil, err
	}
	return r.await(ctx, id, ch, t.member)
}

func (r *Router) mayAsk(ctx context.Context) error {
	if r.stopped.Load() {
		return ErrStopped
	}
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("not sent to %s: %w", r.path, err)
	}
	return nil
}

// bounded returns a context that has a deadline.
func bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, has := ctx.Deadline(); has {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, DefaultAskTimeout)
}

// left is the time that a routee gets for an ask, in ms. It is a little less than
// the asker has. So if the message was not begun, the asker learns it in time.
func left(ctx context.Context) int64 {
	at, _ := ctx.Deadline()
	d := time.Until(at)
	return max(1, (d - min(d/10, 250*time.Millisecond)).Milliseconds())
}

// await waits for the answer of one node. An answer that is there counts, even if
// ctx has ended while the caller waited for another node. If the caller leaves early, the ask is withdrawn.
func (r *Router) await(
	ctx context.Context, ask uint64, ch <-chan *protocol.RouteReply, from sharding.Member,
) ([]byte, error) {
	node, path := from.Node, r.path
	var reply *protocol.RouteReply
	ok := true
	select {
	case reply, ok = <-ch:
	case <-ctx.Done():
		select {
		case reply, ok = <-ch:
		default:
			deadline, _ := ctx.Deadline()
			if remaining := time.Until(deadline); remaining > 0 && r.hub.withdrawer != nil {
				r.hub.withdrawer.Withdraw(from, ask, remaining)
			}
			return nil, fmt.Errorf("no answer of node %s to %s in time, the outcome is unknown: %w", node, path,
				ctx.Err())
		}
	}
	if !ok {
		// This is no ErrStopped, which says that the message was not sent.
		return nil, fmt.Errorf("this node was stopped before node %s answered: %w", node, ErrGone)
	}
	return outcome(node, path, reply)
}

// Answer is what one node says to a broadcast.
type Answer struct {
	Node  sharding.NodeID
	Reply []byte
	Err   error // as of Ask; a context's error: the node did not answer
}

// AskAll sends a payload to all nodes that the router takes, whatever its strategy, and returns
// their answers by name of the node. It returns when all have answered, or when ctx ends. Nodes
// that did not answer then have an error, and nodes that seem to be gone have one at once.
//
// An error of AskAll itself says that nothing was sent: ErrNoRoutees, ErrStopped,
// sharding.ErrBadMessage, or the context's if it had ended before.
func (r *Router) AskAll(ctx context.Context, payload []byte) ([]Answer, error) {
	if err := r.mayAsk(ctx); err != nil {
		return nil, err
	}
	ctx, cancel := bounded(ctx)
	defer cancel()
	s := r.table.set.Load()
	all, spared := s.all, s.spared()
	if len(all) == 0 {
		err := r.nobody()
		r.hub.dead(r.path, r.hub.cfg.Self, true, len(payload), err.Error())
		return nil, err
	}
	answers := make([]Answer, len(all))
	ids, replies := make([]uint64, len(all)), make([]<-chan *protocol.RouteReply, len(all))
	for i, t := range all {
		answers[i].Node = t.member.Node
		if slices.Contains(spared, t) {
			answers[i].Err = t.away()
			continue
		}
		ids[i], replies[i] = r.hub.asks.Begin()
		id := ids[i]
		defer r.hub.asks.Forget(id)
		if !r.awaits(id, t) {
			answers[i].Err, replies[i] = r.nobody(), nil
			continue
		}
		p, err := r.question(ctx, id, payload)
		if err != nil {
			return nil, err
		}
		t.sent.Add(1)
		if err = r.hand(p, t); err != nil {
			t.sent.Add(-1)
			answers[i].Err, replies[i] = r.unsent(t, err), nil
		}
	}
	for i, ch := range replies {
		if ch != nil {
			answers[i].Reply, answers[i].Err = r.await(ctx, ids[i], ch, all[i].member)
		}
	}
	return answers, nil
}

// Routees lists the nodes that the router uses at present, by name.
func (r *Router) Routees() (nodes []sharding.NodeID) {
	for _, t := range r.table.set.Load().take {
		nodes = append(nodes, t.member.Node)
	}
	return nodes
}

// WaitForRoutees waits until at least n of the router's nodes have reported a
// routee under its path that can work.
func (r *Router) WaitForRoutees(ctx context.Context, n int) error {
	r.gate(1)
	defer r.gate(-1)
	var enough <-chan time.Time
	for {
		r.hub.mu.Lock()
		changed, closed := r.hub.changed, r.hub.closed
		r.hub.mu.Unlock()
		have, without := 0, []string{}
		for _, t := range r.table.set.Load().take {
			if t.depth() < silent/2 {
				have++
			} else if len(without) < 10 {
				without = append(without, string(t.member.Node))
			}
		}
		switch {
		case r.stopped.Load():
			return ErrStopped
		case have >= n:
			return nil
		case closed && have+len(without) == 0:
			return ErrStopped
		case closed && enough == nil: // a handler that waits must not hold up the end of its node for long
			enough = time.After(questionPatience)
		}
		select {
		case <-changed:
		case <-r.hub.ctx.Done():
			return ErrStopped
		case <-enough:
			return ErrStopped
		case <-ctx.Done():
			missing := cmp.Or(strings.Join(without, ", "), "other eligible nodes")
			return fmt.Errorf("router %s has %d of %d routees, and none on %s: %w", r.path, have, n, missing, ctx.Err())
		}
	}
}

// gate counts those who wait for routees. While there are any, the hub asks nodes
// for depths, whatever the strategy, because only a node with a routee reports one.
func (r *Router) gate(n int) {
	r.hub.mu.Lock()
	defer r.hub.mu.Unlock()
	r.gates += n
	if r.asks() {
		r.due = min(r.due, r.hub.cfg.Now())
		return
	}
	for _, t := range r.table.set.Load().all {
		t.forget()
	}
}

// asks says whether this router needs depths at present. The caller holds the hub's lock.
func (r *Router) asks() bool { return r.table.strategy == SmallestMailbox || r.gates > 0 }

// RouteeStats is what a router knows of one node.
type RouteeStats struct {
	Node  sharding.NodeID
	Taken bool   // false: it is used only if no other is left
	Sent  uint64 // messages of this router
	// Depth is how many messages wait there, as far as this router knows. It is -1
	// if the strategy does not ask, or the node has not answered.
	Depth int64
	Age   time.Duration // of the report behind Depth; 0 without one
}

// Stats lists all nodes that the router knows, by name.
func (r *Router) Stats() (out []RouteeStats) {
	s, now := r.table.set.Load(), r.hub.cfg.Now()
	for _, t := range s.all {
		one := RouteeStats{Node: t.member.Node, Taken: slices.Contains(s.take, t), Sent: t.count(), Depth: -1}
		if d := t.depth(); d < silent/2 {
			one.Depth, one.Age = max(0, d), now.Sub(sharding.Instant(t.told.Load()))
		}
		out = append(out, one)
	}
	return out
}

// skew finds out whether a key function gives different keys at all.
type skew struct {
	sample     atomic.Uint64 // the hash of one key
	seen, same atomic.Uint32
	said       atomic.Bool
}

const (
	skewWindow = 1000 // messages
	skewShare  = 95   // percent of a window with one key: the function is wrong
)

// watchSkew warns once if nearly all messages have one key.
func (r *Router) watchSkew(hash uint64) {
	k := &r.skew
	if k.said.Load() {
		return
	}
	n := k.seen.Add(1)
	if n == 1 {
		k.sample.Store(hash)
	}
	if hash == k.sample.Load() {
		k.same.Add(1)
	}
	if n != skewWindow {
		return
	}
	share := int(k.same.Swap(0)) * 100 / skewWindow
	k.seen.Store(0)
	if share >= skewShare && len(r.Routees()) > 1 && !k.said.Swap(true) {
		r.hub.cfg.Logger.Warn("the key function of a router gives one key for nearly all messages: they all go to one node",
			"router", r.path, "share", fmt.Sprintf("%d%%", share), "of", skewWindow,
			"hint", "use a key that differs between messages, or another strategy")
	}
}
