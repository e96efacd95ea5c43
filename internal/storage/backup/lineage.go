package backup

import (
	"context"
	"math/rand/v2"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/base/iolock"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
)

// numbering is the leader's part in giving each backup its place in the cluster's protocol.BackupLineage.
type numbering struct {
	mu       iolock.Mutex // one backup is numbered at a time, so that the lineage ends with it
	timeline uint32       // of this process; never stored outside the log, so that a copy of the disk has another
}

func newTimeline() uint32 { return rand.Uint32() | 1 }

// number assigns the next number to a backup, and returns the lineage that ends with it.
func (s *Service) number(ctx context.Context) (l protocol.BackupLineage, err error) {
	err = s.queryLeader(ctx, callNumber, nil, &l) // an unused number does no harm
	return l, err
}

func (s *Service) serveNumber(ctx context.Context, _ transport.Peer, _ []byte) ([]byte, error) {
	if !s.raft.Leads() {
		return nil, rpc.ErrNotLeader
	}
	n := &s.numbering
	n.mu.Lock()
	defer n.mu.Unlock()
	err := s.raft.Commit(ctx, coordinator.RecordBackup{Body: protocol.BackupRecord{Timeline: n.timeline}})
	if err != nil {
		return nil, err
	}
	var l *protocol.BackupLineage
	s.raft.ViewState(func(state *metadata.State) { l = state.Backups().Lineage })
	if l == nil || l.Timeline() != n.timeline { // another leader has numbered one since
		return nil, rpc.ErrNotLeader
	}
	return cbor.Marshal(l)
}
