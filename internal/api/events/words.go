package events

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const byOperator = "An operator requested it."

// causes says why shards change their place, and why a strategy comes into force.
var causes = map[protocol.Cause]string{
	protocol.CauseContact:    "A message arrived for a shard with no owner.",
	protocol.CauseEager:      "The type allocates all its shards at startup.",
	protocol.CauseMembership: "The previous owner is no longer available.",
	protocol.CauseDrain:      "The owner is draining.",
	protocol.CauseHealth:     "The owner is unhealthy.",
	protocol.CauseFailover:   "The previous owner's short lease was revoked.",
	protocol.CauseSplit:      "The type is being resharded.",
	protocol.CausePrefer:     "The type prefers that node.",
	protocol.CauseColocate:   "The leading shard is on that node.",
	protocol.CauseRebalance:  "The cluster is rebalancing.",
	protocol.CauseStore:      "The persisted state is already there.",
	protocol.CauseStandby:    "An in-sync standby took over.",
	protocol.CauseStopped:    "The node stopped serving.",
	protocol.CauseLapsed:     "The node's lease expired.",
	protocol.CauseSuperseded: "The node restarted.",
	protocol.CauseTimeout:    "The handoff timed out.",
	protocol.CausePut:        "The name was put or resumed.",
	protocol.CauseEdited:     "A new rule forbids the owner.",
	protocol.CauseRoom:       "A shard that fewer workers may run needs the place.",
	protocol.CauseOperator:   byOperator,
	protocol.CauseFile:       "It is set in a node's configuration.",
	protocol.CauseSwap:       "An operator swapped it in.",
}

// sources says more about the moves whose cause is shared by several sources.
var sources = map[string]string{
	"pin":      "The move follows a pin.",
	"return":   "The former owner is back after a restart or a fault.",
	"shutdown": "It is shutting down.",
}

func ofNode(kind Kind, who sharding.Member, format, why string) Event {
	return Event{Kind: kind, Node: who.Node, Text: fmt.Sprintf(format, who.Node), Why: why}
}

func typeDrain(d *protocol.SetTypeDrain, owner string) Event {
	e := Event{Kind: TypeDrainBegun, Node: d.Member.Node, Type: d.Type, Why: byOperator}
	e.Text = fmt.Sprintf("%s %s is draining %s.", strings.ToUpper(owner[:1])+owner[1:], e.Node, e.Type)
	if !d.On {
		e.Kind, e.Text = TypeDrainEnded, fmt.Sprintf("The drain of %s from %s %s was canceled.", e.Type, owner, e.Node)
	}
	return e
}

func departure(d *protocol.Deregister, ttl time.Duration, last protocol.Conditions) Event {
	switch d.Cause {
	case protocol.CauseLapsed:
		why := fmt.Sprintf("Its %s lease expired. It may have crashed, stalled or become unreachable.", ttl)
		if !last.Connected() {
			why = fmt.Sprintf("Its %s lease expired while it was unhealthy. %s", ttl, describeConditions(last))
		}
		return ofNode(NodeLost, d.Member, "Node %s was lost.", why)
	case protocol.CauseSuperseded:
		return ofNode(NodeLeft, d.Member, "The previous process of node %s has exited.", causes[d.Cause])
	}
	return ofNode(NodeLeft, d.Member, "Node %s has left.", causes[d.Cause])
}

func pinning(p *protocol.PinShard, owner string) Event {
	e := Event{Kind: ShardPinned, Type: p.Type, Node: p.Node, Why: byOperator}
	step := Step{Shard: p.Shard, Name: p.Name, To: p.Node}
	e.Count, e.Shards = 1, []Step{step}
	e.Text = fmt.Sprintf("Shard %s of %s was pinned to %s %s.", step.label(), p.Type, owner, p.Node)
	if p.Node == "" {
		e.Kind, e.Text = ShardUnpinned, fmt.Sprintf("Shard %s of %s was unpinned.", step.label(), p.Type)
	}
	return e
}

// nameOf names a strategy for people.
func nameOf(s protocol.StrategySpec) string {
	if s.Source == "" || strings.HasPrefix(s.Source, digest.Prefix) {
		return fmt.Sprintf("%s%x…", digest.Prefix, s.Digest[:6])
	}
	return path.Base(s.Source)
}

func failure(o *protocol.StrategyOutcome, of protocol.StrategySpec) Event {
	if f := o.Finding; f != nil {
		return Event{
			Kind: StrategyFinding,
			Type: o.Type,
			Text: fmt.Sprintf("Strategy %s of %s has the finding %s.", nameOf(of), o.Type, f.Name),
			Why:  fmt.Sprintf("The leader saw that %.400s.", f.Detail),
		}
	}
	return Event{
		Kind: StrategyFailed,
		Type: o.Type,
		Text: fmt.Sprintf("Strategy %s failed to make a decision for %s.", nameOf(of), o.Type),
		Why:  fmt.Sprintf("The call failed: %.400s.", o.Failure),
	}
}

func strategyChange(e *protocol.Entry, t sharding.TypeName, v metadata.StrategyView) Event {
	told := Event{Kind: StrategySet, Type: t, Text: fmt.Sprintf("Type %s now uses strategy %s.", t, nameOf(v.Spec))}
	switch e.Kind {
	case protocol.KindSetStrategy:
		told.Why = causes[e.SetStrategy.Cause]
	case protocol.KindPromote:
		told.Why = "An operator promoted the shadow."
	case protocol.KindRollback:
		told.Why = "An operator rolled back to it."
	case protocol.KindStrategyOutcome:
		told.Kind = StrategyReverted
		told.Why = fmt.Sprintf("Strategy %s failed too many times in a row.", nameOf(v.Failed))
		if f := e.StrategyOutcome.Finding; f != nil {
			told.Why = fmt.Sprintf("Strategy %s had the finding %s.", nameOf(v.Failed), f.Name)
		}
	}
	return told
}

func shadowChange(t sharding.TypeName, v metadata.ShadowView) Event {
	if !v.On() {
		return Event{Kind: ShadowEnded, Type: t, Text: fmt.Sprintf("Type %s no longer has a shadow.", t)}
	}
	text := fmt.Sprintf("Strategy %s is now the shadow for %s. Its decisions are only recorded.", nameOf(v.Spec), t)
	return Event{Kind: ShadowSet, Type: t, Text: text}
}

func ends(flows []Flow) (from, to []string) {
	for _, f := range flows {
		from, to = append(from, string(f.From)), append(to, string(f.To))
	}
	return from, to
}

func whatShardsDo(e *Event) string {
	who, were, are := fmt.Sprintf("%d shards of %s", e.Count, e.Type), "were", "are"
	if e.Count == 1 {
		who, were, are = fmt.Sprintf("Shard %d of %s", e.Shards[0].Shard, e.Type), "was", "is"
	}
	from, to := ends(e.Flows)
	way := nodes(" from ", from) + nodes(" to ", to)

	switch e.Kind {
	case ShardsHomed:
		if nodes("", from) == "" || slices.Equal(from, to) {
			return fmt.Sprintf("%s %s allocated%s.", who, were, nodes(" to ", to))
		}
		return fmt.Sprintf("%s %s reallocated%s.", who, were, way)
	case ShardsMoving:
		return fmt.Sprintf("%s %s moving%s.", who, are, way)
	case ShardsMoved:
		return fmt.Sprintf("%s moved%s.", who, way)
	case ShardsStaying:
		return fmt.Sprintf("%s %s staying%s.", who, are, nodes(" on ", to))
	case ShardsWaiting:
		return fmt.Sprintf("%s %s waiting%s.", who, are, nodes(" for ", from))
	case ShardsFenced:
		return fmt.Sprintf("%s %s revoked%s.", who, were, way)
	}
	return fmt.Sprintf("%s %s deallocated%s.", who, were, nodes(" from ", from))
}

func whyShardsDo(e *Event, cause protocol.Cause) string {
	why, d := causes[cause], e.Decision
	switch {
	case e.Kind == ShardsWaiting:
		return "The state is on that node's disk, and no in-sync standby can take over."
	case e.Kind == ShardsStaying:
		return "The move was aborted."
	case d == nil:
	case sources[d.Source] != "":
		why += " " + sources[d.Source]
	case d.Verdict != "" && d.Verdict != "ok":
		why += fmt.Sprintf(" The strategy made no decision (%s), so hash allocation was used.", d.Verdict)
	case d.Strategy != "":
		why += fmt.Sprintf(" Strategy %s made the decision.", d.Strategy)
	}
	return strings.TrimSpace(why)
}

// nodes names a few nodes behind a preposition. Without any it is empty.
func nodes(preposition string, names []string) string {
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	names = slices.DeleteFunc(names, func(name string) bool { return name == "" })
	switch last := len(names) - 1; {
	case last < 0:
		return ""
	case last == 0:
		return preposition + names[0]
	case last < 4:
		return preposition + strings.Join(names[:last], ", ") + " and " + names[last]
	}
	return preposition + strings.Join(names[:3], ", ") + " and others"
}
