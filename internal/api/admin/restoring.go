package admin

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cluster/control"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/backup"
)

const callRestoring = "restoring/1" // nothing → protocol.Restore; to the leader

// A Raft server reads its own state. Other nodes ask the leader, and so do it less often between restores.
const restorePollLocal, restorePollLeader = time.Second, 5 * time.Second

// restoreMonitor warns of an unfinished restore. It caches the state, so that /readyz never waits for the leader.
type restoreMonitor struct {
	raft    *control.Server // nil if this node is not a Raft server
	session Session
	calls   *rpc.Client
	log     *slog.Logger
	held    func() bool // may be nil

	mu     sync.Mutex
	latest protocol.Restore
}

func newRestoreMonitor(c Config) *restoreMonitor {
	m := &restoreMonitor{raft: c.Raft, session: c.Session, calls: c.Calls, log: c.Logger, held: c.Held}
	c.Mux.Handle(callRestoring, m.serve)
	return m
}

func (m *restoreMonitor) run(ctx context.Context) {
	every := restorePollLocal
	if m.raft == nil {
		every = restorePollLeader
	}
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			m.refresh(ctx)
			if m.cached().UnderWay() {
				tick.Reset(restorePollLocal)
			} else {
				tick.Reset(every)
			}
		}
	}
}

// refresh reads the state of the latest restore, and logs one that is newly found unfinished.
func (m *restoreMonitor) refresh(ctx context.Context) {
	now, known := m.read(ctx)
	if !known {
		return
	}
	m.mu.Lock()
	was := m.latest
	m.latest = now
	m.mu.Unlock()
	if now.UnderWay() && (!was.UnderWay() || !was.Same(now)) {
		detail, hint := backup.Unfinished(now)
		m.log.Warn(detail, "hint", hint)
	}
}

func (m *restoreMonitor) read(ctx context.Context) (r protocol.Restore, known bool) {
	if m.raft != nil {
		m.raft.ViewState(func(s *metadata.State) { r, known = s.Restoring(), true })
		return r, known
	}
	power := m.session.Authority()
	if !power.Leads(m.session.Now()) {
		return r, false
	}
	ctx, cancel := context.WithTimeout(ctx, rpc.QueryTimeout)
	defer cancel()
	answer, err := m.calls.CallLeader(ctx, callRestoring, nil, rpc.Read)
	known = err == nil && rpc.Unmarshal(answer, &r) == nil
	return r, known
}

func (m *restoreMonitor) serve(ctx context.Context, _ transport.Peer, _ []byte) ([]byte, error) {
	if m.raft.Leads() {
		if r, known := m.read(ctx); known {
			return cbor.Marshal(r)
		}
	}
	return nil, rpc.ErrNotLeader
}

func (m *restoreMonitor) cached() protocol.Restore {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.latest
}

func (m *restoreMonitor) warnings() (warnings []string) {
	latest := m.cached()
	if latest.UnderWay() && m.raft != nil { // it may have just finished
		m.raft.ViewState(func(s *metadata.State) { latest = s.Restoring() })
	}
	if latest.UnderWay() {
		detail, hint := backup.Unfinished(latest)
		warnings = append(warnings, detail+", so its types are not served: "+hint)
	}
	if m.held != nil && m.held() {
		warnings = append(warnings, spec.HeldWarning)
	}
	return warnings
}
