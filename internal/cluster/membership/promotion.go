package membership

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/cluster/consensus"
	"github.com/droverhq/drover/internal/cluster/control"
	"github.com/droverhq/drover/internal/cluster/peers"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/sharding"
)

const callReady = "raft.ready/1" // log index → readiness

// catchUpPoll is how often Responds asks a server that lags: a follower learns of a commit after the leader.
const catchUpPoll = 20 * time.Millisecond

// readiness is the one-byte reply to callReady.
type readiness byte

const (
	notCaughtUp  readiness = iota // the server has not applied the log up to the index
	isReady                       // it has applied the log and has all strategy modules
	lacksModules                  // it has applied the log, but some modules are missing
	isStopping                    // it has applied the log, but shuts down
)

// Promoter answers the questions that consensus asks before it gives a server a vote, or counts on one.
type Promoter struct {
	raft    *control.Server
	peers   *peers.Peers
	calls   *rpc.Client
	modules Modules
	life    Lifecycle
}

func newPromoter(c Config) *Promoter {
	p := &Promoter{raft: c.Raft, peers: c.Peers, calls: c.Calls, modules: c.Modules, life: c.Life}
	c.Mux.Handle(callReady, p.serveReady)
	return p
}

// ConfirmReady reports whether a server may vote: it must have the log up to index and all strategy modules. Missing
// modules are sent to it.
func (p *Promoter) ConfirmReady(ctx context.Context, s consensus.Server, index uint64) bool {
	for _, m := range p.peers.Registered() {
		if m.Info.Server != s.ID || !p.peers.IsUp(m.Member) {
			continue
		}
		ready := p.askReady(ctx, m.Member, index)
		if ready == lacksModules {
			p.modules.SendModules(ctx, m.Member)
			ready = p.askReady(ctx, m.Member, index)
		}
		return ready == isReady
	}
	return false
}

// Responds reports whether a Raft server replies to calls, and has the log up to index before the context ends.
func (p *Promoter) Responds(ctx context.Context, s consensus.Server, index uint64) bool {
	for _, m := range p.peers.Registered() {
		if m.Info.Server != s.ID || !p.peers.IsUp(m.Member) {
			continue
		}
		for {
			out, err := p.calls.Call(ctx, m.Member, callReady, binary.BigEndian.AppendUint64(nil, index))
			if err != nil || len(out) != 1 {
				return false
			}
			if readiness(out[0]) != notCaughtUp {
				return true
			}
			if wait.For(ctx, catchUpPoll) != nil {
				return false
			}
		}
	}
	return false
}

func (p *Promoter) askReady(ctx context.Context, m sharding.Member, index uint64) readiness {
	out, err := p.calls.Call(ctx, m, callReady, binary.BigEndian.AppendUint64(nil, index))
	if err != nil || len(out) != 1 {
		return notCaughtUp
	}
	return readiness(out[0])
}

func (p *Promoter) serveReady(_ context.Context, _ transport.Peer, index []byte) ([]byte, error) {
	return []byte{byte(p.readyAt(index))}, nil
}

func (p *Promoter) readyAt(index []byte) readiness {
	if p.raft == nil || len(index) != 8 || p.raft.Applied() < binary.BigEndian.Uint64(index) {
		return notCaughtUp
	}
	if p.life.Stopping() {
		return isStopping
	}
	if !p.modules.HasModules() {
		return lacksModules
	}
	return isReady
}
