package lab

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/simulator/judge"
	"github.com/droverhq/drover/internal/simulator/queueing"
	"github.com/droverhq/drover/pluginapi"
)

// EventKind says what happens to a cluster.
type EventKind uint8

// The kinds of events.
const (
	Join        EventKind = iota + 1 // a node comes
	Leave                            // a node goes in good order: its shards find another home first
	Crash                            // a node is gone: its shards have no home
	Demand                           // shards have another rate of messages
	Drain                            // a node gives its shards away, and stays
	Unreachable                      // gossip does not reach a node: it keeps its shards, and gets none
	Away                             // a node is away with the state of its shards: they wait for it
	Up                               // a node is up again, and may get shards
	Weigh                            // a node has another capacity
	Upgrade                          // a node runs another version of the software
	Pin                              // the host keeps shards on a node, and brings them there
	Unpin                            // it does so no more
	Slow                             // a node takes Factor times as long for a message; 1 restores it
	Fail                             // a node fails a Share of its messages; 0 restores it
	Reshard                          // the number of shards doubles
	Elect                            // another node leads: the strategy loses its memo
	Mute                             // a node's polls fail: its metrics and those of its shards are unknown
	Unmute                           // they succeed again
	Remove                           // the names of shards are deleted: their numbers wait, without an owner or load
	Add                              // new names take those numbers
)

var eventNames = [...]string{
	Join: "join", Leave: "leave", Crash: "crash", Demand: "demand", Drain: "drain", Unreachable: "unreachable",
	Away: "away",
	Up:   "up", Weigh: "weigh", Upgrade: "upgrade", Pin: "pin", Unpin: "unpin", Slow: "slow", Fail: "fail",
	Reshard: "reshard", Elect: "elect", Mute: "mute", Unmute: "unmute", Remove: "remove", Add: "add",
}

// EventKinds returns the names of the kinds.
func EventKinds() []string { return slices.Clone(eventNames[Join:]) }

// String returns the name of the kind.
func (k EventKind) String() string {
	if k >= Join && int(k) < len(eventNames) {
		return eventNames[k]
	}
	return fmt.Sprintf("event(%d)", uint8(k))
}

// MarshalText implements encoding.TextMarshaler.
func (k EventKind) MarshalText() ([]byte, error) { return []byte(k.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (k *EventKind) UnmarshalText(b []byte) error {
	i := slices.Index(eventNames[:], string(b))
	if i < int(Join) {
		return fmt.Errorf("event %q: want one of %s", b, strings.Join(EventKinds(), ", "))
	}
	*k = EventKind(i)
	return nil
}

// Event happens at the beginning of a round.
type Event struct {
	Round int       `json:"round"` // from 1
	Kind  EventKind `json:"kind"`
	Node  string    `json:"node,omitempty"` // of all but Demand, Unpin, Reshard and Elect
	Zone  string    `json:"zone,omitempty"` // of Join
	// of Join and Weigh, where 100 is one unit; for a node that joins 0 is 100
	Weight uint64 `json:"weight,omitempty"`
	// of Join and Upgrade; "" for a node that joins: what the others run, where that is one version
	Version string   `json:"version,omitempty"`
	Shards  []uint32 `json:"shards,omitempty"` // of Demand, Pin and Unpin; none means all, but for Pin
	Rate    uint32   `json:"rate,omitempty"`   // of Demand: messages a second of each shard
	Factor  float64  `json:"factor,omitempty"` // of Slow
	Share   float64  `json:"share,omitempty"`  // of Fail

	// Spec is of Join: what else there is to say of the node, such as roles,
	// tags, coordinate and load. Its name is Node.
	Spec *pluginapi.Node `json:"-"`
}

// Options say how a simulation goes.
type Options struct {
	Rounds  int     // most rounds; 0 is 100
	Events  []Event // in any order
	Handoff int     // how many rounds a shard is busy when it moves; 0: it is there before the next round
	Quiet   int     // it ends once nothing has changed for so many rounds and no event is left; 0 is 3
	// MemoQuiet raises Quiet once the strategy has left a memo, by which it may be waiting; 0 is 100. It only delays
	// the end: a run that reaches Rounds has settled if its last Quiet rounds had no change.
	MemoQuiet int

	// Watch, if not nil, is called before each round, with the maximum number of rounds.
	Watch func(round, most int)

	// Workload, if not nil, replaces the load of the shards in each round, from round 1 on: with what it actually is,
	// and with what their owners report of it. Only a metric may be unknown, and Age is the simulator's. Traffic is
	// judged by the actual RateFast, or by Rate if there is none. All Rounds are then played, each has a Load, and no
	// cycles are reported.
	Workload func(round int) (actual, reported pluginapi.ShardLoads)
	// Background, if not nil, returns what else a cluster has in each round. It needs a Workload.
	Background func(round int) Background
	// Traffic names the metric of the Workload by which traffic is judged instead, or is Messages. The default is its
	// first metric other than those of a proxy, if it has one.
	Traffic string
	// NodeMetrics names metrics of the Workload that only nodes report: the sums of their shards, averaged over a
	// minute, so that they lag behind moves.
	NodeMetrics []string
	// Reconnect is for how many rounds after a move the servers report 0 for a shard's metrics. As in a cluster, the
	// strategy sees the previous values for 15 rounds, and then an average over a minute.
	Reconnect int
	// Service, if not nil, adds callers that wait and nodes with a service rate. It needs a Workload.
	Service *Service
	// CopyBudget is sharding.copy_budget: the percentage of a type's state that its rebalances may copy in an hour.
	// 0 is no limit. It needs a Workload.
	CopyBudget int
	// Settle, if not nil, ends the simulation once it has settled, and fills in Run.Findings. Rounds of 0 is 3000.
	Settle *Settle
	// Coordinator has no effect: the real coordinator schedules every simulation.
	Coordinator bool

	countReturns bool // see modelRun.noteReturns
}

// Background is what a cluster has in one round beside the load of the simulated type.
type Background struct {
	// Unused lists the shards for which no message has asked yet, in ascending order. If there are any in round 1, the
	// type places shards on demand: these get no owner, and do not count as homeless.
	Unused []uint32
	// Others has the load of other types, by node: its Shards, OtherRate, OtherWork and OtherBytes.
	Others map[string]pluginapi.NodeLoad
}

// NodeShare is what one node has at the end of a round.
type NodeShare struct {
	Node      string `json:"node"`
	Shards    int    `json:"shards"`  // those on their way to it too
	Waiting   int    `json:"waiting"` // shards that wait for it while it is away
	Rate      uint64 `json:"rate"`    // messages a second of its shards, as far as known
	Weight    uint64 `json:"weight"`  // its capacity; 100 is one unit
	Candidate bool   `json:"candidate"`
	Standbys  int    `json:"-"` // that are in sync
}

// Round is what happened in one round.
type Round struct {
	Number    int         `json:"round"` // from 1
	Events    []Event     `json:"events"`
	Homes     []Home      `json:"homes"` // given to shards without one, to those of leaving nodes, and by pins
	Moves     []Move      `json:"moves"`
	Standbys  []Move      `json:"standbys,omitempty"` // moves of standbys
	Nodes     []NodeShare `json:"nodes"`              // by name
	Imbalance int         `json:"imbalance"`          // shards of the fullest candidate less those of the emptiest
	Homeless  int         `json:"homeless"`           // shards that need a home and have none
	Fuel      *int64      `json:"fuel"`               // of the round's calls; nil where not known
	Failures  []string    `json:"failures"`
	Load      *RoundLoad  `json:"load,omitempty"` // nil without a workload
	// Goal is that before the rebalance, in the first round and in those with events. See Run.Goal.
	Goal *GoalReport `json:"-"`
}

func newRound(n int) Round {
	return Round{
		Number: n, Events: []Event{}, Homes: []Home{}, Moves: []Move{}, Fuel: new(int64), Failures: []string{},
	}
}

// Cycle is a strategy that comes back to where it was, with nothing having happened to the cluster in between.
type Cycle struct {
	From   int `json:"from"`   // the round at whose end the cluster was so first; 0 is the beginning
	Length int `json:"length"` // in rounds
}

// Run is a simulation that has ended. Drawn as it is, it is the shards of each node over time.
type Run struct {
	Strategy string      `json:"strategy"`
	Start    []NodeShare `json:"start"` // before the first round
	Rounds   []Round     `json:"rounds"`
	// Settled is the last round in which anything changed, 0 if nothing ever did; -1 where changes went on to the end.
	Settled int     `json:"settled"`
	Cycles  []Cycle `json:"cycles"` // in order, at most one from events to the next ones
	Moves   int     `json:"moves"`  // of rebalances
	Homes   int     `json:"homes"`
	// Memo reports that a rebalance of a simulation left a memo, so the strategy may yet move after the last round.
	Memo bool `json:"memo,omitempty"`
	// Findings are what Options.Settle has found.
	Findings []Finding `json:"findings,omitempty"`
	// Warnings are further findings, which would count if the strategy stated a goal.
	Warnings []Finding `json:"warnings,omitempty"`
	// Goal is that of the last placement. It is nil unless the strategy states one.
	Goal *GoalReport `json:"goal,omitempty"`

	End *Cluster `json:"-"` // the cluster after the last round
	// failed is the first answer that was a failure, and about what.
	failed   *Answer
	failedAt *Cluster
	termsErr error            // of the first call for terms that failed
	visits   map[string]visit // by node
	tally    *queueing.Tally  // what callers got; nil without a Service
}

// Simulate plays a strategy on a copy of a cluster, under the real coordinator. Each round the events of the round
// happen, moves that are due are done, shards go where they are pinned, allocate is asked for the shards that need a
// home, and for those of draining and leaving nodes, and rebalance is asked for moves; time, revision and seed go on.
// What fails has the effect that it has in a node: no move, and homes by hash.
//
// A node's load figures follow those of its shards. The others, such as cpu and mem, keep their values.
//
// The error is about the cluster or the events, or the host's own trouble.
func Simulate(ctx context.Context, s *Strategy, c *Cluster, o Options) (*Run, error) {
	if o.Settle != nil {
		o.Rounds = cmp.Or(o.Rounds, judge.MaxRounds)
	}
	if o.Rounds == 0 {
		o.Rounds = 100
	}
	if o.Quiet == 0 {
		o.Quiet = 3
	}
	run, err := Begin(s, c)
	if err != nil {
		return nil, err
	}
	if err := o.checkService(); err != nil {
		return nil, err
	}
	w := startWorld(s, run.End, o, run)
	last := 0
	for _, e := range o.Events {
		if e.Round < 1 || e.Round > o.Rounds {
			return nil, fmt.Errorf("event %q in round %d: rounds are 1 to %d", e, e.Round, o.Rounds)
		}
		last = max(last, e.Round)
	}
	if err := simulateOnModel(ctx, w, last); err != nil {
		return nil, err
	}
	if len(w.run.Rounds) < w.run.Settled+o.Quiet {
		w.run.Settled = -1
	}
	return w.run, nil
}

// quietRounds returns how many rounds without a change end the simulation.
func (w *world) quietRounds() int {
	if w.run.Memo {
		return max(w.o.Quiet, cmp.Or(w.o.MemoQuiet, 100))
	}
	return w.o.Quiet
}

type world struct {
	vacant []uint32 // when the model was built

	s       *Strategy
	o       Options
	c       *Cluster
	run     *Run
	leaving []string
	loose   map[uint32]map[string]float64 // the load of shards that have left a node for none yet
	seen    map[[32]byte]int              // arrangements since the last event, and the round of each
	cycles  bool                          // one of them has come back
	others  map[string]uint64             // shards of other types, of the nodes that tell how many they have in all
	meter   *meter                        // nil outside a simulation

	unused   []uint32 // Background.Unused of this round
	onDemand bool
}

func newWorld(c *Cluster) *world {
	w := &world{c: c, loose: map[uint32]map[string]float64{}, others: map[string]uint64{}}
	w.tally()
	return w
}

// startWorld returns the world of one type at the start of a simulation.
func startWorld(s *Strategy, c *Cluster, o Options, run *Run) *world {
	w := newWorld(c)
	w.s, w.o, w.run, w.seen = s, o, run, map[[32]byte]int{}
	w.meter = newMeter(w.c, &w.o)
	w.seen[w.key()] = 0
	for _, n := range w.c.s.Nodes {
		if n.State == pluginapi.StateLeaving {
			w.leaving = append(w.leaving, n.Name)
		}
	}
	return w
}

// tally brings the nodes' numbers of shards of all types in line with where this type's are, or are going.
func (w *world) tally() {
	nodes := w.c.s.Nodes
	if !slices.ContainsFunc(nodes, func(n pluginapi.Node) bool { return n.Load.Shards.Known }) {
		return
	}
	counts := w.c.s.Placement().Counts
	for i := range nodes {
		all, own := &nodes[i].Load.Shards, uint64(counts[i])
		if !all.Known {
			continue
		}
		if _, seen := w.others[nodes[i].Name]; !seen {
			w.others[nodes[i].Name] = all.Value - min(own, all.Value)
		}
		all.Value = w.others[nodes[i].Name] + own
	}
}

// advance moves the time on to a round.
func (w *world) advance(n int) {
	s := &w.c.s
	s.Now, s.Revision, s.Seed = s.Now+roundMillis, s.Revision+1, s.Seed*6364136223846793005+1442695040888963407
	for shard, age := range s.Load.Age {
		if n > 1 && age != pluginapi.UnknownLoad { // the first round has the ages of the cluster
			s.Load.Age[shard] = age + min(roundMillis/1000, pluginapi.UnknownLoad-1-age)
		}
	}
}

// end adds a round to the run, and looks for a cycle.
func (w *world) end(r Round, arrived bool) {
	n := r.Number
	w.c.measure(&r)
	if w.onDemand {
		r.Homeless = len(w.wanted())
	}
	w.run.Rounds = append(w.run.Rounds, r)
	w.run.Moves, w.run.Homes = w.run.Moves+len(r.Moves), w.run.Homes+len(r.Homes)
	if len(r.Events) == 0 && len(r.Moves)+len(r.Homes)+len(r.Standbys) == 0 && !arrived {
		return
	}
	w.run.Settled = n
	if w.o.Workload != nil { // the load has changed, so the same placement is no cycle
		return
	}
	key := w.key()
	if from, ok := w.seen[key]; ok && !w.cycles && len(r.Moves)+len(r.Homes)+len(r.Standbys) > 0 {
		w.cycles, w.run.Cycles = true, append(w.run.Cycles, Cycle{From: from, Length: n - from})
	} else if !ok {
		w.seen[key] = n
	}
}

// key stands for where the shards are, and where they are going.
func (w *world) key() [32]byte {
	h := sha256.New()
	var buf [8]byte
	put := func(a, b uint32) {
		binary.LittleEndian.PutUint32(buf[:], a)
		binary.LittleEndian.PutUint32(buf[4:], b)
		h.Write(buf[:])
	}
	for _, column := range [...][]uint32{w.c.s.Owners, w.c.s.Standby, w.c.s.Standby2} {
		for _, o := range column {
			put(o, 0)
		}
	}
	for _, b := range w.c.s.Busy {
		put(b.Shard, uint32(b.Target))
	}
	for _, j := range w.c.s.Joining {
		put(j.Shard, uint32(j.Node))
	}
	return [32]byte(h.Sum(nil))
}

func (w *world) crash(node string) {
	w.c.Remove(node)
	delete(w.others, node)
	w.stay(node)
}

// demand sets the rate of shards, and what their nodes report of it.
func (w *world) demand(e Event) {
	s := &w.c.s
	shards := e.Shards
	if len(shards) == 0 {
		for i := range s.Owners {
			shards = append(shards, uint32(i))
		}
	}
	if !w.c.has(shards) {
		return
	}
	for _, shard := range shards {
		old := uint64(0)
		if s.Load.Rate != nil && s.Load.Rate[shard] != pluginapi.UnknownLoad {
			old = uint64(s.Load.Rate[shard])
		}
		w.c.Rate(e.Rate, shard)
		for _, average := range [...][]uint32{s.Load.RateFast, s.Load.RateSlow} {
			if average != nil {
				average[shard] = uint32(min(1000*uint64(e.Rate), uint64(pluginapi.UnknownLoad-1)))
			}
		}
		if owner := s.OwnerOf(shard); owner != pluginapi.NoTarget && s.Nodes[owner].Load.Rate.Known {
			rate := &s.Nodes[owner].Load.Rate.Value
			*rate = *rate - min(old, *rate) + uint64(e.Rate)
		}
	}
}

// put gives a shard another owner, and takes its share of the load there.
func (w *world) put(shard uint32, to int) {
	s := &w.c.s
	if from := s.OwnerOf(shard); from != pluginapi.NoTarget {
		w.loose[shard] = w.unload(shard, from)
	}
	s.Owners[shard] = uint32(to) // NoTarget becomes NoOwner
	if to == pluginapi.NoTarget {
		return
	}
	if s.Load.Age != nil {
		s.Load.Age[shard] = 0
	}
	share, ok := w.loose[shard]
	if !ok { // it comes from a node that is gone, or from nowhere
		share = stored(s, shard)
		for name, column := range map[string][]uint32{"rate": s.Load.Rate, "entities": s.Load.Entities} {
			if column != nil && column[shard] != pluginapi.UnknownLoad {
				share[name] = float64(column[shard])
			}
		}
	}
	delete(w.loose, shard)
	for _, f := range figures(&s.Nodes[to].Load) {
		amount := share[f.name]
		if weight := s.Nodes[to].Weight; f.scaled() && weight > 0 {
			amount /= float64(weight)
		}
		if f.Known {
			f.Value += uint64(amount)
		}
	}
}

// stored returns what is known of a shard's state and averages, by the names of the node's figures.
func stored(s *pluginapi.Snapshot, shard uint32) map[string]float64 {
	share := map[string]float64{}
	if s.Load.Bytes != nil && s.Load.Bytes[shard] != pluginapi.UnknownBytes {
		share["bytes"] = float64(s.Load.Bytes[shard])
	}
	for name, column := range map[string][]uint32{"read": s.Load.Read, "write": s.Load.Write,
		"rate_fast": s.Load.RateFast, "rate_slow": s.Load.RateSlow, "work": s.Load.Work} {
		if column != nil && column[shard] != pluginapi.UnknownLoad {
			share[name] = float64(column[shard])
		}
	}
	return share
}

// unload takes a shard's share off the load figures of its node, and returns
// it: per unit of weight where a figure is one of the node's capacity.
func (w *world) unload(shard uint32, node int) map[string]float64 {
	s := &w.c.s
	load := figures(&s.Nodes[node].Load)
	if !slices.ContainsFunc(load, func(f figure) bool { return f.Known }) {
		return nil
	}
	count, sum, rates := uint64(0), uint64(0), s.Load.Rate != nil
	for i, o := range s.Owners {
		if int(o) != node {
			continue
		}
		count++
		if rates = rates && s.Load.Rate[i] != pluginapi.UnknownLoad; rates {
			sum += uint64(s.Load.Rate[i])
		}
	}
	part := 1 / float64(count)
	if rates && sum > 0 {
		part = float64(s.Load.Rate[shard]) / float64(sum)
	}
	share := stored(s, shard)
	for _, f := range load {
		if !f.Known || f.stays() {
			continue
		}
		taken := uint64(float64(f.Value) * part)
		if own, told := share[f.name]; told {
			taken = uint64(own)
		}
		f.Value -= min(taken, f.Value)
		share[f.name] = float64(taken)
		if weight := s.Nodes[node].Weight; f.scaled() && weight > 0 {
			share[f.name] *= float64(weight)
		}
	}
	return share
}

// stays tells whether a figure is unchanged by a move. Shards are counted by tally.
func (f figure) stays() bool {
	return slices.Contains([]string{"disk", "diskfree", "shards", "other_rate", "other_bytes", "other_work",
		"service_time", "failures"}, f.name)
}

// scaled tells of a figure that it is a part of the node's capacity.
func (f figure) scaled() bool { return f.name == "cpu" || f.name == "mem" }

// needy returns the shards that allocate is asked for: without a home, or on a node that goes.
func (w *world) needy() []uint32 {
	s := &w.c.s
	goes := make([]bool, len(s.Nodes))
	any := false
	for i := range s.Nodes {
		goes[i] = w.c.goes(i)
		any = any || goes[i]
	}
	shards := w.c.Homeless()
	if !any {
		return shards
	}
	fixed := w.fixed()
	for shard, o := range s.Owners {
		if o != pluginapi.NoOwner && goes[o] && !fixed[uint32(shard)] { // a pin to a node that goes holds no more
			shards = append(shards, uint32(shard))
		}
	}
	slices.Sort(shards)
	return shards
}

// goes tells whether a node is handing off its shards.
func (c *Cluster) goes(node int) bool {
	state := c.s.Nodes[node].State
	leaves := state == pluginapi.StateLeaving || state == pluginapi.StateDraining
	return c.forbids(node) || !c.candidate[node] && leaves
}

// fixed is the set of the shards that nobody may move: busy and waiting ones.
func (w *world) fixed() map[uint32]bool {
	fixed := map[uint32]bool{}
	for _, b := range w.c.s.Busy {
		fixed[b.Shard] = true
	}
	for _, shard := range w.c.s.Waiting {
		fixed[shard] = true
	}
	return fixed
}

// note takes down what a call about a cluster took, and how it failed.
func (r *Run) note(round *Round, a *Answer, about *Cluster) {
	if a.Fuel < 0 {
		round.Fuel = nil
	} else if round.Fuel != nil {
		*round.Fuel += a.Fuel
	}
	if a.Verdict == host.VerdictOK {
		return
	}
	round.Failures = append(round.Failures, fmt.Sprintf("%s: %v", a.Op, a.Err))
	if r.failed == nil {
		r.failed, r.failedAt = a, about.Clone()
	}
}

// measure says how the cluster stands at the end of a round.
func (c *Cluster) measure(r *Round) {
	r.Nodes, r.Homeless = c.shares(), len(c.Homeless())
	most, least := -1, -1
	for _, n := range r.Nodes {
		if n.Candidate {
			most = max(most, n.Shards)
			if least < 0 || n.Shards < least {
				least = n.Shards
			}
		}
	}
	r.Imbalance = most - least
}

func (c *Cluster) shares() []NodeShare {
	p, shown := c.s.Placement(), c.shown()
	shares := make([]NodeShare, len(c.s.Nodes))
	for i, n := range c.s.Nodes {
		shares[i] = NodeShare{Node: n.Name, Shards: p.Counts[i], Weight: n.Weight, Candidate: shown[i]}
	}
	for _, column := range [...][]uint32{c.s.Standby, c.s.Standby2} {
		for _, n := range column {
			if n != pluginapi.NoOwner {
				shares[n].Standbys++
			}
		}
	}
	for _, shard := range c.s.Waiting {
		if o := c.s.OwnerOf(shard); o != pluginapi.NoTarget && !c.candidate[o] {
			shares[o].Waiting++
		}
	}
	for shard, o := range c.s.Owners {
		if o != pluginapi.NoOwner && c.s.Load.Rate != nil && c.s.Load.Rate[shard] != pluginapi.UnknownLoad {
			shares[o].Rate += uint64(c.s.Load.Rate[shard])
		}
	}
	return shares
}
