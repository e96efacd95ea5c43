package dataplane

import (
	"fmt"
	"maps"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/cpu"

	"github.com/droverhq/drover/internal/base/queue"
	"github.com/droverhq/drover/internal/entity"
	"github.com/droverhq/drover/internal/entity/leasegate"
	"github.com/droverhq/drover/internal/entity/region"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/sharding"
)

// shell runs one region; runtime is nil for a proxy.
type shell struct {
	p        *Plane
	typ      sharding.TypeName
	hosts    bool
	proxy    Proxy                                      // nil unless it is a proxy type
	hostedIn atomic.Pointer[map[sharding.TypeName]bool] // see hosted
	routes   atomic.Pointer[Routes]
	layout   atomic.Pointer[layout.Layout] // of the region
	region   *region.Region
	runtime  *entity.Runtime
	inbox    *queue.Queue[regionItem]

	_ cpu.CacheLinePad // all senders read what is above, while the goroutine in the region writes what is below

	ticking    atomic.Bool              // a tick waits in the inbox: others must not pile up behind it
	out        []region.Command         // reused
	frame      []byte                   // reused
	introduced map[sharding.Member]bool // members of which the region knows whether there is a stream to them

	waitUntil, backoffUntil time.Time // see forwarding.go

	_            cpu.CacheLinePad
	latencies    Latencies
	congestion   congestion
	overload     overloadStats
	sent         sentCounts
	refusedSends refusedSends
}

// regionItem is an event, or one of the three kinds of data that come by the million and skip the interface.
type regionItem struct {
	event   region.Event
	from    sharding.Member
	deliver *protocol.Deliver
	submit  region.Submitted // there is one if it names an entity
	answer  *region.EffectReady
	call    func()
	tick    bool
}

func (it *regionItem) submits() bool { return it.submit.Entity != "" }

func (it *regionItem) isData() bool { return it.submits() || it.deliver != nil || it.answer != nil }

// addRegion starts the region of a type, with the events that it begins with. It returns the one that is there
// already, if any, and nil once the plane is closed.
func (p *Plane) addRegion(t Type, first ...region.Event) *shell {
	p.mu.Lock()
	defer p.mu.Unlock()
	if s := p.regions[t.Info.Type]; s != nil || p.closed {
		return s
	}
	share := p.budget.Share()
	s := &shell{
		p:          p,
		typ:        t.Info.Type,
		hosts:      t.Info.Hosts,
		proxy:      t.Proxy,
		introduced: map[sharding.Member]bool{},
		inbox:      queue.NewWeighed[regionItem](inboxLimit, inboxBytes),
	}
	var deadline *leasegate.Deadline
	if t.Info.NeedsShortLease() {
		deadline = p.short.deadline
	}
	s.region = region.New(region.Config{
		Self:      p.cfg.Session.Self,
		Type:      t.Info.Type,
		NumShards: t.Info.NumShards,
		Hosts:     t.Info.Hosts,
		Budget:    mailboxBudget{share},

		KeySeparator: t.Info.KeySeparator,
		ShortLease:   deadline,
	})
	s.layout.Store(s.region.Layout())
	if t.Info.Hosts {
		s.runtime = entity.New(entity.Config{
			Type:       t.Info.Type,
			Kind:       t.Kind,
			Pool:       p.cfg.Pool,
			Room:       share,
			Cache:      p.cache,
			Now:        p.cfg.Now,
			Wall:       p.cfg.Wall,
			Logger:     p.cfg.Logger,
			Reply:      s.answer,
			Stopped:    s.stopped,
			Returned:   s.returned,
			NotStarted: p.notStarted,
			Misfit:     p.deadLetter,
			Panicked:   p.panicked,
			Store:      t.Store,
			Habits:     t.Habits,
			Service:    t.Service,
			System:     system{p, &s.sent},
			Commits:    &s.latencies.Commits,
			Waits:      &s.latencies.Waits,
			Tracer:     p.cfg.Tracer,
			Advance:    s.advanceSplit,

			Withdrawals:    &p.withdrawals,
			KeySeparator:   t.Info.KeySeparator,
			ServiceTimeout: t.ServiceTimeout,
			ServiceCalls:   t.ServiceCalls,
			AwaitClock:     p.cfg.AwaitClock,
			Held:           p.Held,
			LostAt:         p.lostAt,
			Projections:    true,
			SendRefused:    s.sendRefused,
			Interrupted:    p.lost.interrupt,
			ShortLease:     deadline,
			HandOffTimeout: p.cfg.HandOffTimeout,
			HasSuccessor:   func(shard sharding.ShardID) bool { return p.hasSuccessor(t.Info, shard) },
		})
	}
	for _, ev := range first {
		s.inbox.Put(regionItem{event: ev})
	}
	p.regions[t.Info.Type] = s
	p.byType.Store(newByType(p.regions))
	p.wg.Add(1)
	go s.loop()
	return s
}

func (s *shell) shardOf(id string) sharding.ShardID { return s.layout.Load().ShardOf(id) }

func (s *shell) numShards() uint32 { return s.layout.Load().Count() }

func (s *shell) keySeparator() string { return s.layout.Load().KeySeparator() }

func (s *shell) advanceSplit(step protocol.SplitStep) {
	s.p.ToLeader(&protocol.AdvanceSplits{Type: s.typ, Steps: []protocol.SplitStep{step}})
}

// loop is the region's goroutine. It handles the messages that came while the region was busy, and all other events.
func (s *shell) loop() {
	defer s.p.wg.Done()
	for {
		items, ok := s.inbox.Take()
		if !ok {
			break
		}
		for len(items) > 0 {
			items = items[s.handleSome(items):]
		}
	}
	s.p.lost.add(s.typ, s.region.BufferedTells())
	if s.runtime != nil {
		s.runtime.Close()
	}
}

// handleSome handles the first items, and says how many. Messages in a row share one reading of the clock, and their
// entities are woken together. Anything else may take long, and is handled alone.
func (s *shell) handleSome(items []regionItem) (n int) {
	if s.p.ctx.Err() != nil { // Close: what waits is worth nothing any more, and may take long
		s.drop(&items[0])
		return 1
	}
	now := s.p.cfg.Now()
	if !items[0].isData() {
		s.handle(now, &items[0])
		return 1
	}
	s.hold()
	for ; n < min(len(items), maxGroup) && items[n].isData(); n++ {
		s.handle(now, &items[n])
	}
	s.release()
	return n
}

func (s *shell) handle(now sharding.Instant, it *regionItem) {
	switch {
	case it.deliver != nil:
		s.do(s.region.Arrive(now, it.from, it.deliver, s.out[:0]))
	case it.submits():
		s.do(s.region.Submit(now, &it.submit, s.out[:0]))
	case it.answer != nil: // it leaves only after its own reading of the clock
		s.do(s.region.Answer(s.p.cfg.Now(), it.answer, s.out[:0]))
	case it.call != nil:
		it.call()
	case it.tick:
		s.ticking.Store(false)
		s.do(s.region.Step(now, region.Ticked{}))
	default:
		s.do(s.introduce(it.event))
		s.do(s.region.Step(now, it.event))
	}
}

// leave gives back the region that its caller has entered. A region that panics is broken. The process ends then,
// whoever the caller is: some catch panics, and would leave the region to nobody.
func (s *shell) leave() {
	if broken := recover(); broken != nil {
		crash(broken)
	}
	s.inbox.Leave()
}

// crash ends the process with a panic that no caller can recover from.
func crash(broken any) {
	text := fmt.Sprintf("%v\n%s", broken, debug.Stack())
	go func() { panic(text) }()
	select {}
}

// hold and release enclose messages that come together: see entity.Runtime.
func (s *shell) hold() {
	if s.runtime != nil {
		s.runtime.Hold()
	}
}

func (s *shell) release() {
	if s.runtime != nil {
		s.runtime.Release()
	}
}

// stopped says that a shard's entities have ended.
func (s *shell) stopped(shard sharding.ShardID, epoch sharding.Epoch) {
	s.inbox.Put(regionItem{event: region.ShardStopped{Shard: shard, Epoch: epoch}})
}

// mailboxBudget tells the region that returned messages bring their capacity, because the runtime has the same share.
type mailboxBudget struct{ *queue.Share }

func (mailboxBudget) BoundsMailboxes() {}

// returned takes back the messages that a shard has not begun before its handoff.
func (s *shell) returned(shard sharding.ShardID, epoch sharding.Epoch, messages []*protocol.Deliver) {
	s.inbox.Put(regionItem{event: region.Returned{Shard: shard, Epoch: epoch, Messages: messages}})
}

func (p *Plane) panicked() { p.counts.Panics.Add(1) }

// tick gives the region a tick, unless one is queued already. It steps an idle region itself: if it woke the region's
// goroutine, the senders that come meanwhile would have to queue their messages too.
func (s *shell) tick() {
	if s.inbox.Enter() {
		defer s.leave()
		s.do(s.region.Step(s.p.cfg.Now(), region.Ticked{}))
		return
	}
	if !s.ticking.Swap(true) {
		s.inbox.Put(regionItem{tick: true})
	}
}

// drop ends what waited when the plane was closed. A message has not started, so its sender need not run into a
// time-out.
func (s *shell) drop(it *regionItem) {
	switch {
	case it.deliver != nil:
		s.p.refuse(it.deliver, protocol.StatusUnavailable, errStopping)
	case it.submits() && it.submit.Mode != protocol.Tell:
		s.p.asks.End(it.submit.Ask, protocol.Reply{
			Ask:     it.submit.Ask,
			Status:  protocol.StatusUnavailable,
			Payload: []byte(errStopping.Error()),
		})
	case it.submits():
		s.p.lost.add(s.typ, 1)
	case it.call != nil:
		it.call()
	default:
		if returned, ok := it.event.(region.Returned); ok {
			for _, d := range returned.Messages {
				s.p.refuse(d, protocol.StatusUnavailable, errStopping)
			}
		}
	}
}

// do runs the commands of one step, in order.
func (s *shell) do(commands []region.Command) {
	for i, c := range commands {
		s.run(c)
		commands[i] = nil
	}
	s.out, s.waitUntil = commands, time.Time{}
}

func (s *shell) run(c region.Command) {
	switch c := c.(type) {
	case *region.Transmit:
		s.transmit(c)
	case *region.DeliverLocal:
		if d := c.Deliver; d.Mode != protocol.Tell && d.Sender == s.p.cfg.Session.Self {
			s.p.asks.Note(d.Ask, destination{typ: d.Type, shard: c.Shard, epoch: c.Epoch})
		}
		s.runtime.Deliver(c.Shard, c.Epoch, c.Deliver)
	case region.StartLocal:
		if s.proxy != nil {
			s.proxy.Started(protocol.ShardEpoch{Shard: c.Shard, Epoch: c.Epoch})
		}
		s.runtime.Start(c.Shard, c.Epoch)
	case region.ExtendLocal:
		s.runtime.Extend(c.Shards, c.Until)
	case region.SuspendLocal:
		s.p.counts.Suspended.Add(uint64(len(c.Shards)))
		s.runtime.Suspend(c.Shards)
	case region.StopLocal:
		if c.HandOff {
			s.runtime.HandOff(c.Shard, c.Epoch)
		} else {
			s.runtime.Stop(c.Shard, c.Epoch)
		}
	case region.KillLocal:
		s.runtime.Kill(c.Shard, c.Epoch)
	case region.LayoutLocal:
		if s.layout.Store(c.Layout); s.runtime != nil {
			s.runtime.SetLayout(c.Layout)
		}
		s.p.watches.wake()
	case region.SplitLocal:
		s.runtime.Split(c.Child, c.Epoch, c.State)
	case region.ReplyLocal:
		s.p.asks.End(c.Reply.Ask, c.Reply)
	case region.Reach:
		s.p.cfg.Sender.ReachData(c.To)
	case region.DeadLetter:
		s.p.undelivered(c.Deliver, c.Reason)
	case region.DropClaim:
		s.p.counts.Claims.Add(1)
		s.p.warnBadFrame(
			"ignored a sequence update: a peer reported too many unknown senders",
			c.From, "sender", c.Sender,
		)
	case region.ToCoordinator:
		s.toCoordinator(c.Message)
	case region.RenewNow:
		s.p.post(session.RenewRequested{})
	case region.OwnedChanged:
		s.p.ownedChanged(s.typ, c.Shards)
	default:
		panic(fmt.Sprintf("dataplane: unhandled region command: %T", c))
	}
}

// toCoordinator sends a message to the leader. It adds to a handoff what only the proxy knows.
func (s *shell) toCoordinator(m protocol.Message) {
	if done, is := m.(*protocol.HandOffComplete); is && s.proxy != nil {
		complete := *done // the region keeps the original
		se := protocol.ShardEpoch{Shard: done.Shard, Epoch: done.Epoch}
		complete.Unreleased, complete.Waited = s.proxy.Unreleased(se), uint32(s.proxy.Waited(se).Milliseconds())
		m = &complete
	}
	if l := s.p.leader.Load(); l != nil && !l.IsZero() {
		s.p.sendControl(*l, m)
	}
}

// itemFor returns the item that gives an event of the session to the region, or AskIdle to the proxy.
func (s *shell) itemFor(ev region.Event) regionItem {
	ordered, _ := ev.(session.Ordered)
	if ask, is := ordered.Directive.(*protocol.AskIdle); is && s.proxy != nil {
		return regionItem{call: func() { s.toCoordinator(s.proxy.AnswerIdle(ask)) }}
	}
	return regionItem{event: ev}
}

func (p *Plane) shells() []*shell {
	p.mu.RLock()
	defer p.mu.RUnlock()
	all := make([]*shell, 0, len(p.regions))
	for _, s := range p.regions {
		all = append(all, s)
	}
	return all
}

func (p *Plane) shell(t sharding.TypeName) *shell {
	return p.byType.Load().find(t)
}

// byType finds the region of a type without a lock. It never changes: a new one takes its place.
type byType struct {
	few []*shell // all of them, unless there are too many
	all map[sharding.TypeName]*shell
}

// fewTypes are found more quickly one by one than by a hash of the name.
const fewTypes = 8

func newByType(regions map[sharding.TypeName]*shell) *byType {
	if len(regions) > fewTypes {
		return &byType{all: maps.Clone(regions)}
	}
	return &byType{few: slices.Collect(maps.Values(regions))}
}

func (b *byType) find(t sharding.TypeName) *shell {
	if b == nil {
		return nil
	}
	for _, s := range b.few {
		if s.typ == t {
			return s
		}
	}
	return b.all[t]
}

// region returns the shell of a type: one that the node has, or a proxy for one that only others have. The error is
// ErrNoType for a type that the cluster does not know, and ErrUnavailable while this node cannot tell: it has no map
// yet, or it is stopping.
func (p *Plane) region(t sharding.TypeName) (*shell, error) {
	if s := p.shell(t); s != nil {
		return s, nil
	}
	return p.proxy(t)
}

// proxy makes the region of a type that this node has none of. Each message passes through region, which must not pay
// for what only the first one needs.
func (p *Plane) proxy(t sharding.TypeName) (*shell, error) {
	var s *shell
	var noMap, ofWorkers bool
	running := p.call(func() {
		shards := p.session.NumShards(t)
		if shards == 0 {
			noMap = p.session.Revision() == sharding.Revision{}
			return
		}
		ofWorkers = p.session.IsWorkerType(t)
		if ofWorkers {
			return
		}
		p.session.Follow(t)
		var first []region.Event
		for _, m := range p.session.Members() {
			first = append(first, session.MemberCame{Member: m.Member})
		}
		var records []protocol.ShardRecord
		for r := range p.session.Map(t) {
			records = append(records, r)
		}
		first = append(first, session.MapChanged{
			Revision: p.session.Revision(), Full: true, Records: records, Layout: p.session.Layout(t),
		})
		// On this goroutine no change of the map slips between the copy and the region's first event.
		info := protocol.RegionInfo{Type: t, NumShards: shards, KeySeparator: p.session.KeySeparator(t)}
		s = p.addRegion(Type{Info: info}, first...)
	})
	switch {
	case s != nil:
		return s, nil
	case !running || p.ctx.Err() != nil:
		return nil, errStopping
	case ofWorkers:
		return nil, errWorkerType(t)
	case noMap:
		return nil, fmt.Errorf(
			"%w: this node has no shard map yet and cannot tell who hosts %s: send again once it has joined (/readyz)",
			sharding.ErrUnavailable, t,
		)
	}
	return nil, fmt.Errorf("%w: %s", sharding.ErrNoType, t)
}

var errStopping = fmt.Errorf("%w: the node is stopping", sharding.ErrUnavailable)
