package faultsim

import (
	"math"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/entity/region"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/proxy/idle"
	"github.com/droverhq/drover/sharding"
)

// With Options.proxied the carts are a proxy type. Each owner has requests and streams of
// random length, answers AskIdle through package idle, and sometimes fails to release a key. Each long exchange is
// a session, and some begin while their shard's move waits.
//
// Waits and the moment between "idle" and the commit are short, so answers attract faults and operators' requests.
// Some answers are lost, repeated or late. Nodes also restart more often: twice in a row, as keep_for ends, or too
// late. In the end a node is drained whose shards are never idle, while the leader keeps changing or the owner is
// silent (I35 to I37).

// These are the bounds that the leader promises.
const (
	idleLasts     = time.Second
	answerTimeout = 5 * time.Second
)

// worldProxies is what the world knows of the proxy type.
type worldProxies struct {
	policy  idle.Policy
	keepFor time.Duration

	released map[protocol.ShardEpoch]sharding.NodeID // the generations that were handed off with all keys released
	previous map[protocol.ShardEpoch]sharding.Epoch  // the epoch before each; a split may have skipped some
	talks    map[talkKey]*talk

	drained *node // in the end; nil before
	drainBy int64
}

// talk is what one leader has asked and heard about a generation, by its own clock.
type talk struct{ askedAt, heardAt, idleAt sharding.Instant }

type talkKey struct {
	leader sharding.Member
	protocol.ShardEpoch
}

// proxyCounts say what a run has covered.
type proxyCounts struct{ idle, overdue, silent, returned, kept, unreleased, extended int }

// hostProxy stands for package proxy on one node.
type hostProxy struct {
	h      *host
	table  idle.Table
	policy idle.Policy
	uses   map[protocol.ShardEpoch]*shardUse

	silentUntil int64 // all its answers are lost
}

type shardUse struct {
	open       []exchange
	firstAsked time.Time // about a move with a deadline
	promised   time.Time // until then it has to stay idle
	unreleased bool
}

type exchange struct {
	began, ends time.Time
	stream      bool
	session     bool
}

func (w *world) useProxies() {
	w.proxies = worldProxies{
		policy:   idle.Policy{MoveWait: 2*time.Second + w.upTo(2*time.Second), Streams: w.rng.IntN(2) == 0},
		released: map[protocol.ShardEpoch]sharding.NodeID{}, talks: map[talkKey]*talk{},
		previous: map[protocol.ShardEpoch]sharding.Epoch{},
	}
	if w.rng.IntN(3) == 0 {
		w.proxies.keepFor = time.Second + w.upTo(3*time.Second)
	}
}

// startProxy makes a region of the carts that of a proxy.
func (h *host) startProxy(g *protocol.RegionInfo) {
	w := h.p.w
	if !w.opts.proxied || g.Type != w.types[0].name {
		return
	}
	g.ExternalState, g.KeepFor = true, uint32(w.proxies.keepFor.Milliseconds())
	h.proxy = &hostProxy{h: h, policy: w.proxies.policy, uses: map[protocol.ShardEpoch]*shardUse{}}
	h.p.later(time.Second, h.proxy.nextExchange)
}

func (x *hostProxy) now() time.Time { return time.Unix(0, int64(x.h.p.now())) }

func (x *hostProxy) of(se protocol.ShardEpoch) *shardUse {
	if x.uses[se] == nil {
		x.uses[se] = &shardUse{unreleased: x.h.p.w.rng.IntN(5) == 0}
	}
	return x.uses[se]
}

func (x *hostProxy) use(se protocol.ShardEpoch) (use idle.Use) {
	u, now, sessions := x.of(se), x.now(), 0
	u.open = slices.DeleteFunc(u.open, func(e exchange) bool { return !now.Before(e.ends) })
	for _, e := range u.open {
		if e.stream {
			use.Streams = true
		} else if use.Oldest.IsZero() {
			use.Oldest = e.began
		}
		if e.session && x.policy.Streams {
			use.Newest = e.began
			sessions++
		}
	}
	use.Crowded = sessions > idle.MaxSessions
	return use
}

func (x *hostProxy) nextExchange() {
	h, w, now := x.h, x.h.p.w, x.now()
	h.p.later(200*time.Millisecond, x.nextExchange)
	if len(h.owned) == 0 {
		return
	}
	se := h.owned[w.rng.IntN(len(h.owned))]
	waits := !x.of(se).firstAsked.IsZero()
	if x.table.Active(now) && x.table.Holds(now, x.policy, se, x.use) {
		return
	}
	if now.Before(x.of(se).promised) {
		w.fail("I35", "%v begins a request of %v, which it has just reported as idle", h.p.self, se)
	}
	e := exchange{began: now, ends: now.Add(w.upTo(400 * time.Millisecond))}
	if w.rng.IntN(12) == 0 || waits && w.rng.IntN(3) == 0 {
		e.ends, e.stream, e.session = now.Add(w.upTo(2*x.policy.MoveWait)), w.rng.IntN(2) == 0, true
	}
	x.of(se).open = append(x.of(se).open, e)
}

// intercept answers AskIdle, as the data plane does, and reports whether the event was that.
func (x *hostProxy) intercept(ev region.Event) bool {
	ordered, _ := ev.(session.Ordered)
	ask, is := ordered.Directive.(*protocol.AskIdle)
	if !is || x == nil {
		return false
	}
	p, w, now := x.h.p, x.h.p.w, x.now()
	if p.leaving && x.policy.End.IsZero() {
		x.policy.End = now.Add(w.handOffTimeout)
	}
	for _, se := range ask.Shards {
		if u := x.of(se); u.firstAsked.IsZero() {
			u.firstAsked = now
		}
	}
	answer := x.table.Answer(now, x.policy, ask, x.use)
	for _, se := range answer.Idle {
		x.judgeIdle(se, slices.Contains(ask.Returns, se))
	}
	for _, used := range answer.InUse {
		u := x.of(protocol.ShardEpoch{Shard: used.Shard, Epoch: used.Epoch})
		if used.Left > 0 && now.Sub(u.firstAsked) > x.policy.MoveWait {
			w.result.proxies.extended++
		}
	}
	leader, send := p.following, 1
	if w.now < int64(faultsTill-time.Second) {
		send = []int{0, 2, 1, 1, 1, 1, 1, 1}[w.rng.IntN(8)]
		if w.rng.IntN(8) == 0 && w.now >= x.silentUntil {
			p.later(3*time.Second, func() { p.sendControl(leader, answer) })
		}
		if w.rng.IntN(40) == 0 || len(answer.Idle) > 0 && w.rng.IntN(10) == 0 {
			w.soon(w.upTo(3*time.Millisecond), func() { x.disturbWait(ask) })
		}
	}
	if w.now < x.silentUntil {
		send = 0
	}
	for range send {
		p.sendControl(leader, answer)
	}
	return true
}

// judgeIdle checks that a shard which may move is idle, or has waited for long enough.
func (x *hostProxy) judgeIdle(se protocol.ShardEpoch, isReturn bool) {
	w, u, use, now := x.h.p.w, x.of(se), x.use(se), x.now()
	ends := !x.policy.End.IsZero() && !now.Before(x.policy.End)
	switch waited := now.Sub(u.firstAsked); {
	case !isReturn && (ends || waited >= x.policy.Longest() || use.Crowded && waited >= x.policy.MoveWait):
		w.result.proxies.overdue++
	case !isReturn && min(waited, now.Sub(use.Newest)) >= x.policy.MoveWait: // each session has had its time
		w.result.proxies.overdue++
		u.promised = now.Add(idleLasts)
	case !use.Oldest.IsZero() || use.Streams && (isReturn || x.policy.Streams):
		w.fail("I35", "%v reports %v as idle, which has %+v", x.h.p.self, se, use)
	default:
		w.result.proxies.idle++
		u.promised = now.Add(idleLasts)
	}
}

// complete adds to a handoff whether all keys were released.
func (x *hostProxy) complete(m protocol.Message) protocol.Message {
	done, is := m.(*protocol.HandOffComplete)
	if !is || x == nil {
		return m
	}
	se, w, complete := protocol.ShardEpoch{Shard: done.Shard, Epoch: done.Epoch}, x.h.p.w, *done
	complete.Unreleased = x.of(se).unreleased
	if complete.Unreleased {
		w.result.proxies.unreleased++
	} else {
		w.proxies.released[se] = x.h.p.self.Node
	}
	return &complete
}

// disturbWait does something that concerns a waiting move. Any node may be its target.
func (x *hostProxy) disturbWait(ask *protocol.AskIdle) {
	w, owner := x.h.p.w, x.h.p.node
	n, t, k := owner, w.types[0], ShardKey{ask.Type, slices.Concat(ask.Shards, ask.Returns)[0].Shard}
	if w.rng.IntN(2) == 0 {
		n = w.anyNode()
	}
	choice := w.rng.IntN(11)
	w.logf("FAULT", nil, "disturbance %d of the wait of %v, with %s", choice, k, n.name)
	switch choice {
	case 0:
		w.crashFor(n, w.upTo(2*time.Second))
	case 1:
		w.drainFor(n, w.upTo(3*time.Second))
	case 2:
		w.stopNode(n, true)
	case 3:
		w.transfer()
	case 4:
		w.ask(coordinator.Pause{On: true}, nil)
		w.soon(w.upTo(time.Second), func() { w.ask(coordinator.Pause{}, nil) })
	case 5:
		w.ask(coordinator.DrainNode{Node: owner.name}, nil)
	case 6:
		w.pinFor(k, n, w.upTo(2*time.Second))
	case 7:
		w.moveShard(k, n, nil)
	case 8:
		s := w.anySpec(w.types[0].name)
		w.change(s, true, coordinator.SwapStrategy{Type: t.name, Spec: s, Cause: protocol.CauseOperator})
	case 9:
		if t.shards < t.most {
			w.ask(coordinator.Reshard{Type: t.name, Shards: 2 * t.shards}, nil)
		}
	case 10:
		x.silentUntil = w.now + int64(2*answerTimeout)
	}
}

func (w *world) planProxies() {
	n := w.anyNode()
	for range 5 {
		if w.rng.IntN(2) == 0 { // otherwise the same node restarts again
			n = w.anyNode()
		}
		next := n
		w.schedule(int64(faultsFrom+w.upTo(faultsTill-faultsFrom)), nil, func() { w.stopNode(next, true) })
	}
	if w.opts.activates {
		w.schedule(int64(faultsFrom+w.upTo(faultsTill/2)), nil, w.activate)
	}
}

// replaceAfter is longer with proxies, so that their shards often return in time.
func (w *world) replaceAfter() time.Duration {
	if w.opts.proxied && !w.opts.Copy {
		return 6 * time.Second
	}
	return 3 * time.Second
}

// downtime returns how long a node stays away after it has stopped in order.
func (w *world) downtime() time.Duration {
	if w.opts.proxied && w.rng.IntN(4) == 0 {
		return w.upTo(2 * w.replaceAfter())
	}
	return w.upTo(2 * time.Second)
}

func (p *process) talkAbout(se protocol.ShardEpoch) *talk {
	talks, key := p.w.proxies.talks, talkKey{p.self, se}
	if talks[key] == nil {
		talks[key] = &talk{askedAt: p.now()}
	}
	return talks[key]
}

// heardIdle notes an answer that a coordinator receives.
func (p *process) heardIdle(m protocol.Message) {
	if answer, is := m.(*protocol.ShardsIdle); is {
		for _, se := range answer.Idle {
			p.talkAbout(se).idleAt = p.now()
		}
		for _, used := range answer.InUse {
			p.talkAbout(protocol.ShardEpoch{Shard: used.Shard, Epoch: used.Epoch}).heardAt = p.now()
		}
	}
}

// judgeProxies checks a command of a coordinator.
func (p *process) judgeProxies(c coordinator.Command) {
	w := p.w
	send, _ := c.(coordinator.Send)
	if ask, is := send.Message.(*protocol.AskIdle); is {
		for _, se := range ask.Shards {
			p.talkAbout(se)
		}
	}
	propose, is := c.(coordinator.Propose)
	if !is {
		return
	}
	if plan := propose.Entry.PlanMoves; plan != nil && plan.Type == w.types[0].name {
		for _, mv := range plan.Moves {
			p.judgeMove(scheduler.SourceOf(plan.Decision.Cause, mv.Reason), mv)
		}
	}
	a := propose.Entry.AssignHomes
	if a != nil && scheduler.SourceOf(a.Decision.Cause, a.Decision.Reason) == "return" {
		for _, home := range a.Homes {
			w.result.proxies.kept++
			w.judgeReturn(protocol.ShardEpoch{Shard: home.Shard, Epoch: home.Epoch}, home.Owner)
		}
	}
}

func (p *process) judgeMove(source string, mv protocol.Move) {
	if source == "evacuation" || source == "pin" || source == "operator" {
		return
	}
	w, t, now := p.w, p.talkAbout(protocol.ShardEpoch{Shard: mv.Shard, Epoch: mv.Epoch}), p.now()
	switch {
	case t.idleAt != 0 && now.Sub(t.idleAt) <= idleLasts:
	case source != "return" && now.Sub(max(t.askedAt, t.heardAt)) > answerTimeout-time.Second: // it may ask a bit late
		w.result.proxies.silent++
	default:
		w.fail("I35", "%v starts %+v (%s) without the owner's consent: %+v at %d", p.self, mv, source, *t, now)
	}
	if source == "return" {
		w.result.proxies.returned++
		previous := w.proxies.previous[protocol.ShardEpoch{Shard: mv.Shard, Epoch: mv.Epoch}]
		w.judgeReturn(protocol.ShardEpoch{Shard: mv.Shard, Epoch: previous}, mv.Target)
	}
}

func (w *world) judgeReturn(previous protocol.ShardEpoch, to sharding.Member) {
	if w.proxies.released[previous] != to.Node {
		w.fail("I37", "shard %d returns to %v, which has not released epoch %d", previous.Shard, to, previous.Epoch)
	}
}

// awaitsProxyDrain reports whether the run has to go on, because its last drain has not ended.
func (w *world) awaitsProxyDrain() bool {
	x, carts := &w.proxies, w.types[0].name
	if !w.opts.proxied || w.opts.rules { // require may leave no other node
		return false
	}
	if x.drained == nil {
		x.drained = slices.MaxFunc(w.nodes, func(a, b *node) int { return w.cartsOn(a) - w.cartsOn(b) })
		x.drainBy = w.now + int64(x.policy.Longest()+w.bound())
		proxy := x.drained.proc.host(carts).proxy
		for _, se := range proxy.h.owned {
			long := exchange{began: proxy.now(), ends: proxy.now().Add(time.Hour)}
			proxy.of(se).open = append(proxy.of(se).open, long)
		}
		if w.opts.Seed%3 == 0 {
			proxy.silentUntil, x.drainBy = math.MaxInt64, x.drainBy+int64(answerTimeout)
		} else {
			proxy.silentUntil = 0
			w.keepTransferring()
		}
	}
	left := w.cartsOn(x.drained)
	if left > 0 && w.now > x.drainBy {
		w.fail("I36", "the drain of %s has not ended in time: %d shards are left", x.drained.name, left)
	}
	if left > 0 {
		w.ask(coordinator.DrainType{Node: x.drained.name, Type: carts, On: true}, nil)
	}
	return left > 0 || w.leaderProc() == nil
}

// keepTransferring changes the leader more often than move_wait, until the last drain has ended.
func (w *world) keepTransferring() {
	w.schedule(w.now+int64(w.proxies.policy.MoveWait*3/4), nil, func() {
		if w.cartsOn(w.proxies.drained) > 0 {
			w.transfer()
			w.keepTransferring()
		}
	})
}

func (w *world) cartsOn(n *node) (count int) {
	for k, r := range w.canon { // unordered: only counts
		if k.Type == w.types[0].name && r.Owner.Node == n.name {
			count++
		}
	}
	return count
}
