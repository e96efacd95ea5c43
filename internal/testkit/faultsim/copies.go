package faultsim

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/commitgate"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// With Options.Copy the state of the second type moves, and has standbys in three seeds of four. Each process runs the
// machine of copies, as internal/storage/replica does. Its messages are lost, doubled and overtaken.

// replica is the shell round the machine of one process.
type replica struct {
	p       *process
	machine *replication.Machine
	disk    *copyDisk // nil while it has failed
	logs    map[sharding.ShardID]*shardRun
	ticking bool
	refuses string                           // as last polled
	latest  map[sharding.ShardID]sentRecords // to this process
}

// runLog is the log of one generation of a shard.
type runLog struct {
	opening, ended bool
	opened         replication.Position // has to be shown before anything is read
	last           *change              // nil: not read yet
	cursor         commitgate.Cursor
	gate           commitgate.Gate[heldReply]
}

// heldReply is a reply in the commit gate.
type heldReply struct {
	rests *change
	reply func()
}

const copyPatience = 400 * time.Millisecond

func newReplica(p *process) *replica {
	r := &replica{p: p, logs: map[sharding.ShardID]*shardRun{}, latest: map[sharding.ShardID]sentRecords{}}
	patience := copyPatience
	if p.w.opts.lasting {
		patience = time.Second
	}
	r.machine = replication.New(replication.Config{
		Self: p.self, Store: p.store.id, MaxJoins: 1 + p.w.rng.IntN(3), Timeout: patience, Off: p.w.opts.Copies,
		MaxTail: []int64{0, 0, 0, 4 << 10}[p.id%4],
	})
	p.mayReboot()
	r.attach()
	if p.w.opts.Replicate {
		r.poll()
	}
	return r
}

func (r *replica) attach() {
	r.disk = newCopyDisk(r)
	r.step(replication.Loaded{Replicas: r.disk.kept(), Lineage: r.p.resumeLineage()})
}

// requestFlush wakes the disk's writer, which flushes before its next batch. An idle one may wake late.
func (r *replica) requestFlush() {
	if d := r.disk; d != nil && !d.busy && r.machine.Batched() > 0 {
		d.busy = true
		r.p.later(time.Millisecond, d.next)
	}
}

// fail has the disk lose what is not durable, and come back.
func (r *replica) fail() {
	if r.disk == nil {
		return
	}
	r.p.w.disturbed(Disturbed{Kind: DisturbedMember, A: r.p.self})
	r.disk.crash()
	r.disk = nil
	r.step(replication.Lost{})
	r.p.later(200*time.Millisecond, r.attach)
}

// follow passes on what the session has made of the map.
func (r *replica) follow(c session.Command) {
	switch c := c.(type) {
	case session.ToRegion:
		if ev, is := c.Event.(session.MapChanged); is && c.Type == r.p.w.keeps() {
			r.step(replication.MapChanged{Type: c.Type, Shards: r.p.session.NumShards(c.Type), Records: ev.Records})
		}
	case session.MapAdvanced:
		r.step(replication.MapAdvanced{Revision: c.Revision.Index, Members: r.p.session.Members()})
	}
}

func (r *replica) step(ev replication.Event) {
	p, w := r.p, r.p.w
	w.steps++
	commands := r.machine.Step(p.now(), ev)
	if len(commands) > 0 {
		w.logStep("copies", p, ev, len(commands))
	}
	for _, c := range commands {
		w.logCommand("copies", p, c)
		r.command(c)
	}
	if r.machine.Busy() && !r.ticking {
		r.ticking = true
		p.after(copyPatience/10, func() {
			r.ticking = false
			r.step(replication.Ticked{})
		})
	}
}

func (r *replica) command(c replication.Command) {
	p := r.p
	switch c := c.(type) {
	case *replication.Write:
		r.disk.put(c)
	case replication.Send:
		r.send(c)
	case replication.ToCoordinator:
		if !p.following.IsZero() {
			p.sendControl(p.following, c.Message)
			if !p.w.calm { // once more, when it may be outdated
				p.later(2*time.Second, func() { p.sendControl(p.following, c.Message) })
			}
		}
	case replication.Scan:
		p.later(30*time.Millisecond, func() { r.scan(c) })
	case replication.Advanced:
		if run := r.logs[c.Place.Shard]; run != nil {
			p.do(func() { run.advanced(c) })
		}
	case replication.Ended:
		if run := r.logs[c.Place.Shard]; run != nil {
			delete(r.logs, c.Place.Shard)
			run.log = runLog{ended: !c.Lost}
			p.do(func() { run.restarted(); run.wake(); run.drained() })
		}
	}
}

func (r *replica) send(c replication.Send) {
	p, w, msg := r.p, r.p.w, c.Message
	if w.wire() {
		var err error
		if msg, err = replication.Decode[replication.Message](replication.Encode(msg)); err != nil {
			w.fail("wire", "%v: %v", c.Message.Kind, err)
			return
		}
	}
	if msg.Kind == replication.Refused || msg.Kind == replication.Ahead {
		w.neverParted(p, c.To, msg)
	}
	q := w.member(c.To)
	arrive := func() {
		ev := replication.Received{From: p.self, Message: msg}
		if w.now < q.store.fullUntil {
			ev.Refuses = "its disk is full"
		}
		q.replica.step(ev)
	}
	if len(msg.Records)+len(msg.Rows) > 0 && dropsLarge(p.node, q.node) {
		return
	}
	if w.calm {
		if w.net.open(p, q) {
			w.schedule(w.now+int64(time.Millisecond+w.net.retransmissions(p, q)), q, arrive)
		}
		return
	}
	w.net.datagram(p, q, arrive)
	if len(msg.Records) > 0 {
		q.replica.echo(msg, arrive)
	}
	if w.rng.IntN(20) == 0 { // once more, much later
		w.schedule(w.now+int64(w.upTo(4*time.Second)), q, arrive)
	}
}

// sentRecords are the last messages of one term.
type sentRecords struct {
	term     replication.Term
	arrivals []func()
}

// echo has the last records of a term arrive once more, among the first ones of the next.
func (r *replica) echo(msg *replication.Message, arrive func()) {
	sent := r.latest[msg.Place.Shard]
	if sent.term.Less(msg.Term) {
		for _, again := range sent.arrivals {
			r.p.later(20*time.Millisecond, again)
		}
		sent = sentRecords{term: msg.Term}
	}
	sent.arrivals = append(sent.arrivals[max(len(sent.arrivals)-7, 0):], arrive)
	r.latest[msg.Place.Shard] = sent
}

// scan gives a few rows, so that a snapshot has several pieces.
func (r *replica) scan(c replication.Scan) {
	if r.disk == nil {
		return
	}
	ev, rows := replication.Scanned{Scan: c}, r.disk.seen[c.Place.Shard].rows
	if !r.verify(c.Place.Shard, c.Verify) {
		ev.Failure = "its rows are corrupt"
	}
	if c.Verify || ev.Failure != "" {
		r.step(ev)
		return
	}
	from := 0
	if c.From != nil {
		from = int(c.From[0])
	}
	to := min(from+1+r.p.w.rng.IntN(4), len(rows))
	for key := from; key < to; key++ {
		if rows[key] != 0 {
			ev.Rows = append(ev.Rows, rowOf(key, rows[key]))
		}
	}
	if to < len(rows) {
		ev.Next = []byte{byte(to)}
	}
	r.step(ev)
}

func (r *shardRun) place() replication.Place {
	return replication.Place{Type: r.key.Type, Shard: r.key.Shard}
}

// isCopied says that the generation writes through the machine of copies.
func (r *shardRun) isCopied() bool { return r.h.p.replica != nil && r.key.Type == r.h.p.w.keeps() }

// isOpen says that entities may read. If they may not yet, it has the log opened.
func (r *shardRun) isOpen() bool {
	rep, l := r.h.p.replica, &r.log
	switch {
	case r.shared != nil:
		return r.shared.isOpen()
	case !r.isCopied() || l.last != nil:
		return true
	case l.opening || l.ended:
	case rep.disk == nil:
		r.h.p.after(50*time.Millisecond, r.wake)
	default:
		rep.step(replication.Opened{Place: r.place(), Epoch: r.epoch})
		if l.opened, l.opening = rep.machine.End(r.place(), r.epoch); l.opening {
			rep.logs[r.key.Shard] = r
			rep.step(replication.Opened{Place: r.place(), Epoch: r.epoch})
		}
	}
	return false
}

func (r *shardRun) advanced(c replication.Advanced) {
	p, l := r.h.p, &r.log
	if !l.opening {
		return
	}
	if l.cursor.Advance(c.Committed, c.Applied) {
		l.gate.Commit(l.cursor.Committed())
	}
	if l.last == nil && l.cursor.Readable(l.opened) {
		l.cursor.Open(l.opened, 0)
		l.last = p.w.read(r, p.replica.disk.seen[r.key.Shard].rows)
		r.wake()
	}
	for h := range l.gate.Release().All {
		r.release(h)
	}
	r.drained()
}

func (r *shardRun) release(h heldReply) {
	r.h.p.w.acknowledged(r, h.rests)
	h.reply()
}

// keep ends a message: most change something, the others read. The reply waits for all that it rests on.
func (r *shardRun) keep(entity string, reply func()) {
	p, l := r.h.p, &r.log
	if l.last == nil || r.killed {
		return // the log has ended meanwhile: the asker hears of no outcome
	}
	writes := p.w.rng.IntN(4) > 0 || p.w.quiet || p.w.probing // the last probes show that every shard commits
	refusal := p.replica.machine.Blocked(r.place())
	if p.w.now < p.store.fullUntil {
		refusal = "its disk is full"
	}
	if refusal != "" && p.w.mustCommit(r.key) {
		p.w.fail("I25", "%v refuses writes to %v: %s: %v", p.self, r.key, refusal, describe(p.w.canon[r.key]))
	}
	if refusal != "" && p.w.probing {
		return
	}
	if writes && refusal == "" {
		r.appendCopied(r.update(entity))
	}
	r.whenCommitted(r.acknowledging(entity, reply))
	r.drained()
}

// appendCopied appends a change. record is what it does to the table of rows.go.
func (r *shardRun) appendCopied(record []replication.Row) {
	p, l := r.h.p, &r.log
	var rows []replication.Row
	l.last, rows = p.w.changeOf(l.last)
	l.last.table = l.last.before.table.with(record)
	if c := p.w.canon[r.key].Copies; c != nil {
		l.last.min = c.Min
	}
	p.replica.step(replication.Appended{Place: r.place(), Epoch: r.epoch, Rows: rows, Batched: true})
	p.replica.requestFlush()
	end, _ := p.replica.machine.End(r.place(), r.epoch)
	l.gate.Append(l.cursor.Outer(end))
	r.mirror(record)
}

func (r *shardRun) whenCommitted(then func()) {
	if h := (heldReply{r.log.last, then}); r.log.gate.Submit(r.log.gate.Appended(), h) == commitgate.Committed {
		r.release(h)
	}
}

// planCopyFaults adds what happens to stores, and more moves.
func (w *world) planCopyFaults() {
	at := func(times int, what string, do func(p *process)) {
		for range times {
			w.schedule(int64(faultsFrom)+w.rng.Int64N(int64(faultsTill-faultsFrom)), nil, func() {
				if p := w.anyNode().proc; p != nil && !p.paused {
					w.logf("FAULT", p, "%s", what)
					do(p)
				}
			})
		}
	}
	until := func() int64 { return min(w.now+int64(w.upTo(2*time.Second)), int64(faultsTill)) }
	at(2, "its store is full", func(p *process) { p.store.fullUntil = until() })
	at(3, "its store hangs", func(p *process) { p.store.hangsUntil = until() })
	at(2, "its store hangs and fails", func(p *process) {
		p.store.hangsUntil = until()
		w.schedule(min(p.store.hangsUntil, w.now+int64(copyPatience)), p, p.replica.fail)
	})
	at(2, "its last records reach nobody, and it starts again", func(p *process) {
		w.isolate(p.node, copyPatience/2, false, true)
		w.soon(copyPatience/3, func() { w.crashFor(p.node, time.Millisecond) })
	})
	at(w.rng.IntN(2), "its store is lost", func(p *process) { w.emptyStore(p.node) })
	at(w.rng.IntN(2), "its store will come back as it is now", func(p *process) {
		image, n := p.store.image(), p.node
		w.soon(w.upTo(4*time.Second), func() {
			if n.store == p.store && image.count.Less(n.store.granted) { // else nobody can know: see I23
				w.goBack(n, image)
			}
		})
	})
	at(w.rng.IntN(2), "all nodes will end, and its store will come back as it is now", w.loseLastMoments)
	for range 100 {
		w.schedule(int64(faultsFrom)+w.rng.Int64N(int64(faultsTill-faultsFrom)), nil, w.salvage)
	}
	if w.opts.Replicate {
		w.planReplicaFaults(at)
	}
	at(20, "a shard with state moves there", func(p *process) {
		w.moveShard(ShardKey{w.keeps(), sharding.ShardID(w.rng.Uint32N(w.types[1].shards))}, p.node, nil)
	})
}

// copiesSettled says what is amiss once all has been calm for long: each shard has as many copies as it should.
func (w *world) copiesSettled() error {
	standbys, _ := w.replication()
	want := 1 + int(standbys)
	for _, shard := range slices.Sorted(maps.Keys(w.history.sure)) {
		k := ShardKey{w.keeps(), shard}
		moves := w.now-w.history.moved[shard] < int64(time.Second) // some strategies never rest
		if len(w.setOf(k)) > want && w.now-w.history.swapped[shard] < int64(time.Second) {
			continue // a new standby joins before the old one leaves
		}
		if r := w.canon[k]; !moves && r.State == protocol.Homed && (len(w.setOf(k)) != want || !r.Target.IsZero()) {
			return fmt.Errorf("%v has not settled with %d copies: %v", k, want, describe(r))
		}
	}
	return w.disksSettled()
}
