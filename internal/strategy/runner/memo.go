package runner

import (
	"errors"
	"sync/atomic"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
)

// memo holds what a strategy's last rebalance of a class has left for its next calls. It lives only in the leader's
// memory. A swap or an election replaces the holder, so a call that is still under way writes to one that nobody reads.
type memo struct{ bytes atomic.Pointer[[]byte] }

// memos has those of a type. Only a named type has more than one class.
type memos struct {
	term, seq uint64 // of the leader and the active strategy; zero for a shadow
	byClass   map[string]*memo
}

// of returns the memo of a class. Classes come and go, so all begin again once there have been too many.
func (m *memos) of(class string) *memo {
	if m.byClass[class] == nil {
		if m.byClass == nil || len(m.byClass) > 2*protocol.MaxSelectors {
			m.byClass = map[string]*memo{}
		}
		m.byClass[class] = &memo{}
	}
	return m.byClass[class]
}

// memoOf returns the memo of the active strategy for a call; s.mu is held.
func (s *Strategist) memoOf(a *coordinator.AskStrategy) *memo {
	m := s.memos[a.Type]
	if m == nil || m.term != a.Term || m.seq != a.Seq {
		m = &memos{term: a.Term, seq: a.Seq}
		s.memos[a.Type] = m
	}
	return m.of(a.Class)
}

// addTo returns the input with the memo. It leaves in as it is, because the coordinator and the shadow read it too.
func (m *memo) addTo(in *pluginapi.Snapshot) *pluginapi.Snapshot {
	b := m.bytes.Load()
	if b == nil {
		return in
	}
	with := *in
	with.Memo = *b
	return &with
}

// update keeps the memo of a rebalance. A failed one clears it, since the memo may be what makes the strategy fail. A
// timeout does not, since that depends on the machine.
func (m *memo) update(op pluginapi.Op, d *host.Decision) {
	if op == pluginapi.OpRebalance && !errors.Is(d.Err, host.ErrBudget) {
		m.bytes.Store(new(d.Plan.Memo))
	}
}
