package coordinator

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/health"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// view is what the scheduler of a type sees of the leader. scheduler.Leader documents the methods. None of them decides
// anything.
type view struct {
	m *Machine
	r *run
	t *metadata.Type
}

func (v *view) SplitDelay(i uint32) sharding.Instant { return v.m.drainAt(v.r, v.t, i) }
func (v *view) Age(i uint32) (time.Duration, uint8)  { return v.m.loads.Age(v.t, i) }
func (v *view) ForgetMetrics(i uint32)               { v.m.loads.ForgetMetrics(v.t, i) }

func (v *view) Size(metric string, i uint32) protocol.Figure { return v.m.loads.Size(v.t, metric, i) }

func (v *view) Leading() *scheduler.Scheduler {
	if leading := v.t.LeadingType(); leading != nil {
		return v.m.run(leading).scheduler
	}
	return nil
}

func (v *view) Living() []sharding.Member {
	if f := v.m.fleetOf(v.t); f != nil {
		return f.Living()
	}
	return v.m.living()
}

func (v *view) Superseded(store sharding.Incarnation) bool { return v.m.emptyAt > v.m.heardAt[store] }
func (v *view) Health() *health.Detector                   { return v.m.health }
func (v *view) Full(who sharding.Member) bool              { return v.m.refuses(who) }
func (v *view) FullNodes() []sharding.Member               { return v.m.refusing }
func (v *view) DiskSpace(who sharding.Member) float64      { return v.m.diskSpace(who) }

func (v *view) Session(who sharding.Member) scheduler.Session {
	if v.t.HasWorkers() { // Living has only those that are in contact
		return scheduler.Session{Synced: true, Survivor: true}
	}
	if p := v.m.peers[who]; p != nil {
		return scheduler.Session{Synced: p.synced, Survivor: p.before, SettleAt: p.settleAt}
	}
	return scheduler.Session{}
}

func (v *view) Alive(who sharding.Member) bool {
	m, p := v.m, v.m.peers[who]
	return p != nil && !p.dropping && m.at <= m.leases.Expiry(who, m.ttl()) && m.seen[who].status != MemberLeft
}

func (v *view) Registering() bool {
	for _, p := range v.m.peers { // unordered: any will do
		if p.registering {
			return true
		}
	}
	return false
}

func (v *view) Now() sharding.Instant                   { return v.m.at }
func (v *view) Overdue() bool                           { return v.m.overdue }
func (v *view) Charge(count int, each time.Duration)    { v.m.charge(count, each) }
func (v *view) HasTime() bool                           { return v.m.hasTime() }
func (v *view) Fits(count int, each time.Duration) bool { return v.m.fitsStep(count, each) }

func (v *view) Swapping() bool { return v.r.reading.swaps > 0 }

// Random returns the next number of a splitmix64 sequence.
func (v *view) Random() uint64 {
	v.m.seed += 0x9e3779b97f4a7c15
	return scheduler.Mix(v.m.seed)
}

func (v *view) Propose(e *protocol.Entry, done func(scheduler.Result)) {
	v.m.proposeFor(v.r, e, func(res Result) {
		out := scheduler.Result{Applied: res.Code == "", Unknown: undecided(res)}
		if e.PlanMoves != nil {
			for _, ts := range res.Touched {
				out.Moved = append(out.Moved, uint32(ts.Shard))
			}
		}
		done(out)
	})
}

func (v *view) Ask(c *scheduler.Call) {
	m, t, shadow := v.m, v.t, v.t.Shadow()
	if c.Op == pluginapi.OpAllocate { // the next type has the first turn
		m.turn = (slices.Index(m.state.AllTypes(), t) + 1) % len(m.state.AllTypes())
	}
	if m.cfg.Off.Shadow && shadow.On() {
		c.Spec = shadow.Spec
	}
	m.asks++
	c.ID = m.asks
	ask := AskStrategy{Ask: c.ID, Type: t.Name(), Spec: c.Spec, Op: c.Op, Input: c.Input, Shards: c.Shards}
	ask.Term, ask.Seq, ask.Class = m.term, t.StrategySeq(), c.Class
	for _, class := range t.Classes() {
		if class.Wanted > 0 {
			ask.Classes = append(ask.Classes, class.Require)
		}
	}
	if moves := v.r.scheduler.MaxMoves(&shadow.Spec); shadow.On() && moves > 0 {
		in := *c.Input // nobody changes what it points to
		in.Config, in.MaxMoves = shadow.Spec.Config, uint64(moves)
		ask.Shadow = &ShadowAsk{Term: m.term, Against: t.StrategySeq(), Seq: shadow.Seq, Spec: shadow.Spec, Input: &in}
	}
	m.do(ask)
}

func (v *view) AskIdle(owner sharding.Member, ask *protocol.AskIdle) {
	ask.Term, ask.Type = v.m.term, v.t.Name()
	v.m.send(owner, ask)
}

func (v *view) Note(n scheduler.Note) {
	note := Note{
		Kind: n.Kind, Type: v.t.Name(), Shard: sharding.ShardID(n.Shard), Node: n.Node, Count: n.Count, Text: n.Text,
	}
	if n.Warning {
		note.Level = Warn
	}
	v.m.note(note)
}
