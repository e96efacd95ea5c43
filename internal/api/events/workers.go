package events

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A deploy changes thousands of workers and shards, in as many entries. So what happens to a worker type is counted in
// summaries, one for each kind and cause. The first entry after the end of a summary's period tells it. Periods are
// aligned to the log's time, and summaries are the last events of an entry, so that all coordinators agree on the IDs.

const (
	summaryPeriod = time.Minute
	warningPeriod = 10 * time.Second
	// mostExamples bounds the lists of a summary.
	mostExamples = 5
)

// summary is an event that is still counting.
type summary struct {
	Event
	cause protocol.Cause
	due   int64 // ms since 1970
}

// summaryTexts has what follows the number of workers or shards, and the explanation.
var summaryTexts = map[Kind]struct{ noun, what, why string }{
	WorkersJoined:    {"worker", "joined", ""},
	WorkersLeft:      {"worker", "left", ""},
	WorkersLost:      {"worker", "did not renew the lease", "A worker may have crashed, stalled or been cut off."},
	WorkersUnhealthy: {"worker", "became unhealthy", ""},
	WorkersHealthy:   {"worker", "became healthy again", ""},
	ShardsFailed:     {"shard", "failed", "drover shard explain has the reason."},
	ShardsFenced:     {"shard", "did not start or stop in time", "The limit is worker.timeout."},
	ShardsHomed:      {"shard", "got a worker", ""},
	ShardsMoving:     {"shard", "began to move", ""},
	ShardsStaying:    {"shard", "did not move", "The target did not prepare it. drover shard explain has the reason."},
	NamesEdited:      {"shard", "had an edit", "An edit puts, deletes, pauses or resumes a name."},
}

// isSummary relies on the flows that any other event about the owners of shards has.
func (e *Event) isSummary() bool { return len(e.Flows) == 0 && summaryTexts[e.Kind].noun != "" }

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
	for k := 0; e.UpdateWorkers == nil && k < len(r.Touched); k++ {
		if n.workerType(r.Touched[k].Type) != nil {
			n.countDecision(r.Touched[k])
		}
	}
}

// summaryOf returns an open summary. It is valid until the next call.
func (n *Narrator) summaryOf(kind Kind, t sharding.TypeName, cause protocol.Cause) *summary {
	for k := range n.summaries {
		if s := &n.summaries[k]; s.Kind == kind && s.Type == t && s.cause == cause {
			return s
		}
	}
	period := summaryPeriod.Milliseconds()
	if kind.warns() {
		period = warningPeriod.Milliseconds()
	}
	due := (n.State().Now()/period + 1) * period
	n.summaries = append(n.summaries, summary{Event{Kind: kind, Type: t}, cause, due})
	return &n.summaries[len(n.summaries)-1]
}

func (n *Narrator) countChanges(c *protocol.WorkerChanges) {
	t := n.workerType(c.Type)
	if t == nil {
		return
	}
	worker := func(kind Kind, who sharding.Member) *summary {
		s := n.summaryOf(kind, c.Type, "")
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
		if s.Count == 1 {
			s.Why = fmt.Sprintf("Cause on %s: %.400s.", h.Member.Node, h.Conditions[0].Message)
		}
	}
	for _, failed := range c.Failed {
		n.summaryOf(ShardsFailed, c.Type, "").countShard(t, Step{Shard: failed.Shard})
	}
	for _, deadly := range c.Quarantined {
		s := n.summaryOf(ShardsFailed, c.Type, protocol.CauseLapsed)
		s.countShard(t, Step{Shard: deadly.Shard, Reason: metadata.ReasonQuarantined})
		s.Why = "A shard is in quarantine, because the workers that run it keep dying. "
	}
	for _, late := range c.TimedOut {
		n.summaryOf(ShardsFenced, c.Type, "").countShard(t, Step{Shard: late.Shard})
	}
	for _, mv := range c.Aborted {
		x, _ := n.State().Explain(c.Type, mv.Shard)
		if x.Index == n.next.Index && x.Decision.Cause == protocol.CauseAborted {
			step := Step{Shard: mv.Shard, To: x.Record.Owner.Node, Reason: mv.Reason}
			n.summaryOf(ShardsStaying, c.Type, "").countShard(t, step)
		}
	}
}

// countEdit counts the names that an edit has changed. Its examples are the first names of the edit.
func (n *Narrator) countEdit(e *protocol.EditNames, changed int) {
	s := n.summaryOf(NamesEdited, e.Type, "")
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
func (n *Narrator) countDecision(ts metadata.TypeShard) {
	x, _ := n.State().Explain(ts.Type, ts.Shard)
	r := &x.Record
	kind, step := ShardsHomed, Step{Shard: ts.Shard, To: r.Owner.Node, Reason: x.Reason}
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
	s := n.summaryOf(kind, ts.Type, x.Decision.Cause)
	if s.Decision == nil {
		s.Decision = n.decision(ts.Type, x.Decision, nil)
		s.Decision.Source = scheduler.SourceOf(x.Decision.Cause, x.Reason)
		s.Why = whyShardsDo(&s.Event, s.cause)
	}
	s.countShard(n.workerType(ts.Type), step)
}

// countShard does not list a named shard whose number the entry has vacated.
func (s *summary) countShard(t *metadata.Type, step Step) {
	s.Count++
	if it := t.Item(uint32(step.Shard)); it != nil {
		step.Name = it.Name
	}
	if len(s.Shards) < mostExamples && (step.Name != "" || !t.Named()) {
		s.Shards = append(s.Shards, step)
	}
}

func (n *Narrator) tellSummary(s *summary) {
	words := summaryTexts[s.Kind]
	var names []string
	for _, w := range s.Workers {
		names = append(names, string(w))
	}
	for _, step := range s.Shards {
		names = append(names, step.label())
	}
	lead := ": "
	if s.Count > len(names) {
		lead, names = ", among them "+words.noun+" ", names[:min(len(names), 1)]
	}
	s.Text = fmt.Sprintf("%s of %s %s%s.", scheduler.Count(s.Count, words.noun), s.Type, words.what, nodes(lead, names))
	period := "minute"
	if s.Kind.warns() {
		period = "10 s"
	}
	s.Why = strings.TrimSpace(s.Why + words.why + " This sums up the last " + period + ".")
	n.tell(s.Event)
}
