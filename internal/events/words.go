package events

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/digest"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/coordinator"
	"github.com/droverhq/drover/sharding/protocol"
)

const byOperator = "An operator has asked for it."

// causes says why shards change their place, and why a strategy comes into force.
var causes = map[protocol.Cause]string{
	protocol.CauseContact:    "A message has come, and there was no home for it.",
	protocol.CauseEager:      "The type places all its shards at the start.",
	protocol.CauseMembership: "The former home is gone.",
	protocol.CauseDrain:      "The home drains.",
	protocol.CauseRebalance:  "The cluster rebalances.",
	protocol.CauseStore:      "The stored state is there.",
	protocol.CauseStandby:    "The standby has a whole copy of the state, and has taken over.",
	protocol.CauseStopped:    "The node has stopped serving.",
	protocol.CauseLapsed:     "The node's lease has run out.",
	protocol.CauseSuperseded: "The node was started anew.",
	protocol.CauseTimeout:    "The handoff has taken too long.",
	protocol.CauseOperator:   byOperator,
	protocol.CauseFile:       "A node's configuration names it.",
	protocol.CauseSwap:       "An operator has swapped it in.",
}

func ofNode(kind Kind, who sharding.Member, format, why string) Event {
	return Event{Kind: kind, Node: who.Node, Text: fmt.Sprintf(format, who.Node), Why: why}
}

func departure(d *protocol.Deregister, ttl time.Duration) Event {
	switch d.Cause {
	case protocol.CauseLapsed:
		why := fmt.Sprintf("It has not renewed its lease of %s: it has crashed, hangs or is cut off.", ttl)
		return ofNode(NodeLost, d.Member, "Node %s is lost.", why)
	case protocol.CauseSuperseded:
		return ofNode(NodeLeft, d.Member, "The former process of node %s is gone.", causes[d.Cause])
	}
	return ofNode(NodeLeft, d.Member, "Node %s has left.", causes[d.Cause])
}

func pinning(p *protocol.PinShard) Event {
	e := Event{Kind: ShardPinned, Type: p.Type, Node: p.Node, Why: byOperator}
	e.Count, e.Shards = 1, []Step{{Shard: p.Shard, To: p.Node}}
	e.Text = fmt.Sprintf("Shard %d of %s is pinned to %s.", p.Shard, p.Type, p.Node)
	if p.Node == "" {
		e.Kind, e.Text = ShardUnpinned, fmt.Sprintf("Shard %d of %s is pinned no more.", p.Shard, p.Type)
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
	return Event{
		Kind: StrategyFailed,
		Type: o.Type,
		Text: fmt.Sprintf("The strategy %s of %s has given no decision.", nameOf(of), o.Type),
		Why:  fmt.Sprintf("The call has ended with %.400s.", o.Failure),
	}
}

func strategyChange(e *protocol.Entry, t sharding.TypeName, v coordinator.StrategyView) Event {
	told := Event{Kind: StrategySet, Type: t, Text: fmt.Sprintf("The strategy of %s is %s now.", t, nameOf(v.Spec))}
	switch e.Kind {
	case protocol.KindSetStrategy:
		told.Why = causes[e.SetStrategy.Cause]
	case protocol.KindPromote:
		told.Why = "An operator has promoted the shadow."
	case protocol.KindRollback:
		told.Why = "An operator has rolled back to it."
	case protocol.KindStrategyOutcome:
		told.Kind = StrategyReverted
		told.Why = fmt.Sprintf("The strategy %s has failed too often in a row.", nameOf(v.Failed))
	}
	return told
}

func shadowChange(t sharding.TypeName, v coordinator.ShadowView) Event {
	if !v.On() {
		return Event{Kind: ShadowEnded, Type: t, Text: fmt.Sprintf("The type %s has no shadow any more.", t)}
	}
	text := fmt.Sprintf("The strategy %s runs as the shadow of %s, without effect.", nameOf(v.Spec), t)
	return Event{Kind: ShadowSet, Type: t, Text: text}
}

func whatShardsDo(e *Event) string {
	who, have, are, their := fmt.Sprintf("%d shards of %s", e.Count, e.Type), "have", "are", "their"
	if e.Count == 1 {
		who, have, are, their = fmt.Sprintf("Shard %d of %s", e.Shards[0].Shard, e.Type), "has", "is", "its"
	}
	var from, to []string
	for _, f := range e.Flows {
		from, to = append(from, string(f.From)), append(to, string(f.To))
	}
	way := nodes(" from ", from) + nodes(" to ", to)

	switch e.Kind {
	case ShardsHomed:
		if nodes("", from) == "" || slices.Equal(from, to) {
			return fmt.Sprintf("%s %s got a home%s.", who, have, nodes(" on ", to))
		}
		return fmt.Sprintf("%s %s gone%s.", who, have, way)
	case ShardsMoving:
		return fmt.Sprintf("%s %s moving%s.", who, are, way)
	case ShardsMoved:
		return fmt.Sprintf("%s %s moved%s.", who, have, way)
	case ShardsStaying:
		return fmt.Sprintf("%s %s staying%s.", who, are, nodes(" on ", to))
	case ShardsWaiting:
		return fmt.Sprintf("%s %s waiting%s.", who, are, nodes(" for ", from))
	case ShardsFenced:
		return fmt.Sprintf("%s %s taken away%s.", who, are, way)
	}
	return fmt.Sprintf("%s %s lost %s home%s.", who, have, their, nodes(" on ", from))
}

func whyShardsDo(e *Event, cause protocol.Cause) string {
	why, d := causes[cause], e.Decision
	switch {
	case e.Kind == ShardsWaiting:
		return "The stored state is on that node's disk, and no other node has a copy that could take over."
	case e.Kind == ShardsStaying:
		return "The move was given up."
	case d == nil:
	case d.Verdict != "" && d.Verdict != "ok":
		why += fmt.Sprintf(" The strategy has given no decision (%s), so a hash has chosen.", d.Verdict)
	case d.Strategy != "":
		why += fmt.Sprintf(" The strategy %s has chosen.", d.Strategy)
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
