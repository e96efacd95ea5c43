package node

import (
	"context"
	"io"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/backup"
	"github.com/droverhq/drover/internal/journal"
	"github.com/droverhq/drover/internal/transport"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/coordinator"
	"github.com/droverhq/drover/sharding/protocol"
)

const (
	callSurvey      = "backup.survey/1"  // nothing → backup.Survey; to the leader
	callRestore     = "backup.restore/1" // protocol.Restore → nothing; to the leader
	callBackupShard = "backup.shard/1"   // backup.Request → backup.Page; to the shard's owner
)

// openBackups lets backups and restores reach the shards of this node.
func (n *Node) openBackups(_ context.Context, s *startup) error {
	n.backups = backup.NewOwner(n.data.Lend)
	s.add("the reading of backups", func() error { n.backups.Close(); return nil })
	return nil
}

// Backup implements httpapi.Archivist.
func (a api) Backup(ctx context.Context, to io.Writer) error {
	return a.n.sayEnded("backup", backup.Take(ctx, backupCluster(a), to))
}

// Restore implements httpapi.Archivist.
func (a api) Restore(ctx context.Context, from io.Reader) error {
	return a.n.sayEnded("restore", backup.Restore(ctx, backupCluster(a), from))
}

func (n *Node) sayEnded(operation string, err error) error {
	if err == nil {
		n.log.Info("an operator's request is carried out: the "+operation+" is complete", "operation", operation)
	}
	return err
}

func (n *Node) serveSurvey(context.Context, transport.Peer, []byte) ([]byte, error) {
	if !n.leads() {
		return nil, errNotLeader
	}
	var v backup.Survey
	n.plane.View(func() { v = backup.SurveyOf(n.machine.State()) })
	return cbor.Marshal(v)
}

func (n *Node) serveRestore(ctx context.Context, _ transport.Peer, to protocol.Restore) ([]byte, error) {
	if !n.leads() {
		return nil, errNotLeader
	}
	return nil, n.decide(ctx, coordinator.AdvanceRestore{Body: to})
}

func (n *Node) serveBackupShard(ctx context.Context, _ transport.Peer, r backup.Request) ([]byte, error) {
	page, err := n.backups.Serve(ctx, r)
	if err != nil {
		return nil, err
	}
	return cbor.Marshal(page)
}

// backupCluster implements backup.Cluster. Calls have a connection of their own, so pages hold up no lease.
type backupCluster struct{ n *Node }

func (c backupCluster) Survey(ctx context.Context) (v backup.Survey, err error) {
	answer, err := c.n.callLeader(ctx, callSurvey, nil)
	if err == nil {
		err = callDecoding.Unmarshal(answer, &v)
	}
	return v, err
}

func (c backupCluster) Advance(ctx context.Context, to protocol.Restore) error {
	body, err := cbor.Marshal(to)
	if err == nil {
		_, err = c.n.callLeader(ctx, callRestore, body)
	}
	return err
}

func (c backupCluster) Home(p journal.Place) protocol.ShardRecord {
	home := c.n.data.Home(p.Type, p.Shard)
	if home.Owner.IsZero() {
		_ = c.n.data.Want(p.Type, p.Shard) // the caller sees that it stays without a home
	}
	return home
}

func (c backupCluster) Ask(ctx context.Context, node sharding.Member, r backup.Request) (p backup.Page, err error) {
	if node == c.n.self {
		return c.n.backups.Serve(ctx, r)
	}
	body, err := cbor.Marshal(r)
	if err != nil {
		return p, err
	}
	answer, err := c.n.callMember(ctx, node, callBackupShard, body)
	if err == nil {
		err = callDecoding.Unmarshal(answer, &p)
	}
	return p, err
}
