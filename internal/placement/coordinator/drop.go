package coordinator

import (
	"fmt"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// DropType deletes a type and its state. It succeeds at once if the type is dropped already.
type DropType struct {
	Type sharding.TypeName
	// Known are the nodes in the gossip list: see State.Usage.
	Known []sharding.NodeID
	// Down are those of them that have left or failed. They may still be registered. This only changes the refusal.
	Down []sharding.NodeID
}

// FinishDrop frees the name of a dropped type whose rows are deleted. It can be repeated.
type FinishDrop struct{ Body protocol.FinishDrop }

func (DropType) request()   {}
func (FinishDrop) request() {}

func dropEntry(s *metadata.State, q DropType) (*protocol.Entry, Result) {
	if r := s.MayDrop(metadata.DropType(q)); r.Code != "" || s.Type(q.Type) == nil {
		return nil, r
	}
	return &protocol.Entry{Kind: protocol.KindDropType, DropType: &protocol.DropType{Type: q.Type}}, Result{}
}

func finishDropEntry(s *metadata.State, q FinishDrop) (*protocol.Entry, Result) {
	if d := s.Dropped(q.Body.Type); !d.Pending || d.Index != q.Body.Index {
		return nil, Result{}
	}
	return &protocol.Entry{Kind: protocol.KindFinishDrop, FinishDrop: &q.Body}, Result{}
}

// releaseDropped discards what the machine keeps about a type beside the replicated state.
func (m *Machine) releaseDropped(t *metadata.Type) {
	if r := m.runs[t.Name()]; r != nil {
		r.scheduler.StopFollowing()
	}
	delete(m.runs, t.Name())
	delete(m.rounds.fleets, t.Name())
	m.loads.Drop(t)
	delete(m.activations, t)
	if t.Shadow().On() {
		m.do(PrepareShadow{Type: t.Name()})
	}
	if m.active {
		m.note(Note{Kind: NoteTypeDropped, Level: Warn, Type: t.Name(),
			Text: fmt.Sprintf("an operator has dropped type %s: its state is deleted", t.Name())})
	}
}
