package events

import (
	"fmt"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
)

func (n *Narrator) tellReshard(e *protocol.Entry, r coordinator.Result) {
	event := Event{Kind: SettingsChanged}
	if e.Reshard != nil {
		event.Type, event.Why = e.Reshard.Type, byOperator
	} else if e.AdvanceSplits != nil && len(r.Touched) > 0 {
		event.Type = e.AdvanceSplits.Type
	} else {
		return
	}
	switch s, _ := n.ReshardStatus(event.Type); {
	case n.workerType(event.Type) != nil && s.Goal != s.Shards:
		event.Text = fmt.Sprintf("Type %s stops all its shards, and then has %d.", event.Type, s.Goal)
	case n.workerType(event.Type) != nil:
		event.Text = fmt.Sprintf("Type %s keeps its %d shards.", event.Type, s.Shards)
	case e.Reshard != nil && s.Paused:
		event.Text = fmt.Sprintf("The reshard of %s is paused.", event.Type)
	case e.Reshard != nil && s.Splits > 0:
		event.Text = fmt.Sprintf("Type %s is being resharded to %d shards.", event.Type, s.Goal)
	case s.Splits == 0 && n.State().Revision().Index == n.State().Index(): // otherwise the entry changed nothing
		event.Text = fmt.Sprintf("Type %s now has %d shards.", event.Type, s.Shards)
	default:
		return
	}
	n.tell(event)
}
