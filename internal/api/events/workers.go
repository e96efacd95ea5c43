package events

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/sharding"
)

// A deploy changes thousands of workers and shards, in as many entries. So what happens to a worker type is counted in
// summaries, one for each kind, cause and strategy. The first entry after the end of a summary's period tells it.
// Periods are aligned to the log's time, and summaries are the last events of an entry, so that all coordinators agree
// on the IDs.

const (
	summaryPeriod = time.Minute
	warningPeriod = 10 * time.Second
	// mostExamples bounds the workers and the shards that a summary lists, and mostNamed those in its text.
	mostExamples = 20
	mostNamed    = 4
)

// summary is an event that is still counting.
type summary struct {
	Event
	grounds grounds
	due     int64         // ms since 1970
	changes int           // more than Count if a worker or a shard has had several
	seen    map[Step]bool // the workers, the shards and their ways that are counted
}

// grounds are what all changes in a summary have in common.
type grounds struct {
	cause           protocol.Cause
	strategy        [32]byte
	source, verdict string
}

// isNew reports whether a summary has not counted something yet, and notes that it now has.
func (s *summary) isNew(key Step) bool {
	known := s.seen[key]
	s.seen[key] = true
	return !known
}

const explainHint = "The shard's page and drover shard explain have the reason."

// summaryTexts has what follows the number of workers or shards, and the explanation.
var summaryTexts = map[Kind]struct{ noun, what, why string }{
	WorkersJoined:    {"worker", "joined", ""},
	WorkersLeft:      {"worker", "left", ""},
	WorkersLost:      {"worker", "did not renew the lease", "A worker may have crashed, stalled or been cut off."},
	WorkersUnhealthy: {"worker", "became unhealthy", ""},
	WorkersHealthy:   {"worker", "became healthy again", ""},
	ShardsFailed:     {"shard", "failed", explainHint},
	ShardsFenced:     {"shard", "did not start or stop in time", ""},
	ShardsHomed:      {"shard", "got a worker", ""},
	ShardsMoving:     {"shard", "began to move", ""},
	ShardsStaying:    {"shard", "did not move", "The target did not prepare it. " + explainHint},
	NamesEdited:      {"edit", "changed the names", "An edit puts, deletes, pauses or resumes one name."},
}

// workerType returns nil unless the state has a worker type of that name.
func (n *Narrator) workerType(name sharding.TypeName) *metadata.Type {
	if t := n.State().Type(name); t != nil && t.HasWorkers() {
		return t
	}
	return nil
}

// ownerOf returns the noun for the owners of a type's shards.
func (n *Narrator) ownerOf(t sharding.TypeName) string {
	if n.workerType(t) != nil {
		return "worker"
	}
	return "node"
}

// ofOwner keeps the name of a worker out of Event.Node, since a node may have the same one.
func (n *Narrator) ofOwner(e Event) Event {
	if e.Node != "" && n.workerType(e.Type) != nil {
		e.Node, e.Workers = "", []sharding.NodeID{e.Node}
	}
	return e
}

// tellWorkers tells the summaries that are due, and counts what an entry has done to worker types.
func (n *Narrator) tellWorkers(e *protocol.Entry, r coordinator.Result) {
	var changes []protocol.WorkerChanges
	if e.UpdateWorkers != nil {
		changes = e.UpdateWorkers.Types
	}
	for _, c := range changes {
		if t := n.workerType(c.Type); c.Resize && t != nil && t.Resizing() == 0 {
			text := fmt.Sprintf("Type %s now has %d shards.", c.Type, t.NumShards())
			n.tell(Event{Kind: SettingsChanged, Type: c.Type, Text: text})
			delete(n.owners, c.Type)
		}
	}
	now := n.State().Now()
	for k := range n.summaries {
		if n.summaries[k].due <= now {
			n.tellSummary(&n.summaries[k])
		}
	}
	n.summaries = slices.DeleteFunc(n.summaries, func(s summary) bool { return s.due <= now })
	for k := range changes {
		n.countChanges(&changes[k])
	}
	if e.EditNames != nil && len(r.Touched) > 0 {
		n.countEdit(e.EditNames, len(r.Touched))
	}
	for _, ts := range r.Touched {
		t := n.workerType(ts.Type)
		if t == nil || uint32(ts.Shard) >= t.NumShards() {
			continue
		}
		former := n.followOwner(t, uint32(ts.Shard))
		if e.UpdateWorkers == nil {
			n.countDecision(ts, former)
		} else {
			n.countTakeover(t, ts.Shard, former, changes)
		}
	}
}

// followOwner notes the owner of a shard, and returns the one that it had before. The state forgets that at once.
func (n *Narrator) followOwner(t *metadata.Type, i uint32) sharding.NodeID {
	owners := metadata.Grown(n.owners[t.Name()], t.NumShards())
	n.owners[t.Name()] = owners
	former := owners[i]
	if t.Owner(i) != 0 || !t.Wanted(i) { // the number of a deleted name is used again
		owners[i] = n.State().MemberAt(t.Owner(i)).Node
	}
	return former
}

// summaryOf returns an open summary, and counts a change in it. It is valid until the next call.
func (n *Narrator) summaryOf(kind Kind, t sharding.TypeName, g grounds) *summary {
	for k := range n.summaries {
		if s := &n.summaries[k]; s.Kind == kind && s.Type == t && s.grounds == g {
			s.changes++
			return s
		}
	}
	period := summaryPeriod.Milliseconds()
	if kind.warns() || g.cause == protocol.CauseMembership || g.cause == protocol.CauseLapsed {
		period = warningPeriod.Milliseconds()
	}
	n.summaries = append(n.summaries, summary{
		Event: Event{Kind: kind, Type: t, Time: n.now(), Summary: true}, grounds: g,
		due: (n.State().Now()/period + 1) * period, changes: 1, seen: map[Step]bool{},
	})
	return &n.summaries[len(n.summaries)-1]
}

func (n *Narrator) countChanges(c *protocol.WorkerChanges) {
	t := n.workerType(c.Type)
	if t == nil {
		return
	}
	worker := func(kind Kind, who sharding.Member) *summary {
		s := n.summaryOf(kind, c.Type, grounds{})
		if !s.isNew(Step{From: who.Node}) {
			return s
		}
		s.Count++
		if len(s.Workers) < mostExamples {
			s.Workers = append(s.Workers, who.Node)
		}
		return s
	}
	for _, w := range c.Joined {
		worker(WorkersJoined, w.Member)
	}
	for _, who := range c.Gone {
		worker(WorkersLeft, who)
	}
	for _, who := range c.Expired {
		worker(WorkersLost, who)
	}
	for _, h := range c.Health {
		if len(h.Conditions) == 0 {
			worker(WorkersHealthy, h.Member)
			continue
		}
		s := worker(WorkersUnhealthy, h.Member)
		if s.changes == 1 {
			cause := workerapi.Redact(h.Conditions[0].Message) // the entry of an earlier release has the text
			s.Why = fmt.Sprintf("Cause on %s: %.400s.", h.Member.Node, cause)
		}
	}
	leaves := func(shard sharding.ShardID) Step {
		if owners := n.owners[c.Type]; int(shard) < len(owners) {
			return Step{Shard: shard, From: owners[shard]}
		}
		return Step{Shard: shard}
	}
	for _, failed := range c.Failed {
		n.summaryOf(ShardsFailed, c.Type, grounds{}).countShard(t, leaves(failed.Shard))
	}
	for _, deadly := range c.Quarantined {
		s := n.summaryOf(ShardsFailed, c.Type, grounds{cause: protocol.CauseLapsed})
		step := leaves(deadly.Shard)
		step.Reason = metadata.ReasonQuarantined
		s.countShard(t, step)
		s.Why = "A shard is in quarantine, because the workers that run it keep dying. "
	}
	for _, late := range c.TimedOut {
		s, i := n.summaryOf(ShardsFenced, c.Type, grounds{}), uint32(late.Shard)
		s.countShard(t, leaves(late.Shard))
		s.Why = cmp.Or(s.Why, "The limit is worker.timeout.")
		if i < t.NumShards() && t.Prepares(t.Owner(i)) {
			s.Why = "The limit is worker.prepare_timeout for a start on a worker that prepares shards, and otherwise " +
				"worker.timeout."
		}
	}
	for _, mv := range c.Aborted {
		x, _ := n.State().Explain(c.Type, mv.Shard)
		if x.Index == n.next.Index && x.Decision.Cause == protocol.CauseAborted {
			step := Step{Shard: mv.Shard, To: x.Record.Owner.Node, Reason: mv.Reason}
			n.summaryOf(ShardsStaying, c.Type, grounds{}).countShard(t, step)
		}
	}
}

// countEdit counts the names that an edit has changed. Its examples are the first names of the edit.
func (n *Narrator) countEdit(e *protocol.EditNames, changed int) {
	s := n.summaryOf(NamesEdited, e.Type, grounds{})
	var put []string
	for _, it := range e.Put[:min(len(e.Put), mostExamples)] {
		put = append(put, it.Name)
	}
	s.Count += changed
	for k, names := range [...][]string{put, e.Delete, e.Pause, e.Resume} {
		for i := 0; i < len(names) && len(s.Shards) < min(mostExamples, s.Count); i++ {
			verb := [...]string{"put", "delete", "pause", "resume"}[k]
			s.Shards = append(s.Shards, Step{Name: names[i], Reason: verb})
		}
	}
}

// countDecision counts a shard if the entry has allocated it or begun its move. A summary has the first decision.
func (n *Narrator) countDecision(ts metadata.TypeShard, former sharding.NodeID) {
	x, _ := n.State().Explain(ts.Type, ts.Shard)
	r := &x.Record
	kind, step := ShardsHomed, Step{Shard: ts.Shard, From: former, To: r.Owner.Node, Reason: x.Reason}
	switch {
	case x.Index != n.next.Index:
		return
	case x.Decision.Cause == protocol.CauseEdited && (r.Name == "" || r.Paused || r.Target == r.Owner):
		return // it stops or restarts
	case underWay(*r):
		kind, step.From, step.To = ShardsMoving, r.Owner.Node, r.Target.Node
	case r.Granted != n.next.Index:
		return
	}
	source := scheduler.SourceOf(x.Decision.Cause, x.Reason)
	s := n.summaryOf(kind, ts.Type, grounds{x.Decision.Cause, x.Decision.Digest, source, x.Decision.Verdict})
	if s.Decision == nil {
		s.Decision = n.decision(ts.Type, x.Decision, nil)
		s.Decision.Source = source
		s.Why = whyShardsDo(&s.Event, x.Decision.Cause)
		if kind == ShardsHomed && x.Decision.Cause == protocol.CauseMembership { // its worker may still be there
			const why = "The previous owner is gone, or has stopped the shard. "
			s.Why = strings.TrimSpace(why + whyShardsDo(&s.Event, ""))
		}
	}
	s.countShard(n.workerType(ts.Type), step)
}

// countTakeover counts a shard that has gone to the target of its move, because its owner was lost.
func (n *Narrator) countTakeover(t *metadata.Type, shard sharding.ShardID, former sharding.NodeID,
	changes []protocol.WorkerChanges,
) {
	i := uint32(shard)
	isFormer := func(who sharding.Member) bool { return who.Node == former }
	lost := func(c protocol.WorkerChanges) bool {
		return c.Type == t.Name() && slices.ContainsFunc(c.Expired, isFormer)
	}
	if t.Owner(i) == 0 || t.GrantedAt(i) != n.next.Index || !slices.ContainsFunc(changes, lost) {
		return
	}
	s := n.summaryOf(ShardsHomed, t.Name(), grounds{cause: protocol.CauseLapsed})
	s.Why = "The previous owner was lost while the new one prepared the shard."
	s.countShard(t, Step{Shard: shard, From: former, To: n.State().MemberAt(t.Owner(i)).Node})
}

// countShard does not list a named shard whose number the entry has vacated.
func (s *summary) countShard(t *metadata.Type, step Step) {
	if it := t.Item(uint32(step.Shard)); it != nil {
		step.Name = it.Name
	}
	way := Step{Shard: step.Shard, Name: step.Name, From: step.From, To: step.To}
	if (s.Kind == ShardsHomed || s.Kind == ShardsMoving) && step.To != "" && s.isNew(way) {
		s.addFlow(step)
	}
	if !s.isNew(Step{Shard: step.Shard, Name: step.Name}) {
		return
	}
	s.Count++
	if len(s.Shards) < mostExamples && (step.Name != "" || !t.Named()) {
		s.Shards = append(s.Shards, step)
	}
}

func (n *Narrator) tellSummary(s *summary) {
	words := summaryTexts[s.Kind]
	s.Text = fmt.Sprintf("%s of %s %s.", scheduler.Count(s.Count, words.noun), s.Type, s.predicate())
	s.Why = strings.TrimSpace(s.Why + words.why)
	if s.changes > s.Count {
		s.Why = strings.TrimSpace(fmt.Sprintf("%s It happened %d times in all.", s.Why, s.changes))
	}
	n.tell(s.Event)
}

// predicate says what has happened, and either between which workers or to whom.
func (s *summary) predicate() string {
	words := summaryTexts[s.Kind]
	from, to := ends(s.Flows)
	switch way := nodes(" from ", from) + nodes(" to ", to); {
	case nodes("", from) == "":
	case s.Kind == ShardsMoving:
		return words.what + way
	case slices.Equal(from, to):
		return "started again" + nodes(" on ", to)
	case s.Count == 1:
		return "was reallocated" + way
	default:
		return "were reallocated" + way
	}
	var names []string
	for _, w := range s.Workers {
		names = append(names, string(w))
	}
	for _, step := range s.Shards {
		names = append(names, step.label())
	}
	if s.Count <= min(len(names), mostNamed) {
		return words.what + nodes(": ", names)
	}
	noun := words.noun + " "
	if s.Kind == NamesEdited {
		noun = ""
	}
	return words.what + nodes(", among them "+noun, names[:min(len(names), 1)])
}
