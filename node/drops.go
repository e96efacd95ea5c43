package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/drop"
	"github.com/droverhq/drover/internal/storage/pebblestore"
	"github.com/droverhq/drover/internal/storage/postgres"
	"github.com/droverhq/drover/sharding"
)

// openDrops lets operators drop types, and gives the deletion this node's stores.
func (n *Node) openDrops(_ context.Context, s *startup) error {
	wasMember := !n.dir.Cluster().IsZero()
	cfg := drop.Config{
		Log: n.raft, Map: n.data, Known: n.knownNodes, Down: n.downNodes, Calls: n.calls, Mux: &n.mux, Logger: n.log,
		Disk: func(ctx context.Context, d protocol.Drop) error {
			if _, has := n.cfg.Type(string(d.Type)); has && wasMember && n.dir.Purged(d.Type) < d.Index {
				n.drops.NoteReturn(d.Type)
			}
			return n.purgeDisk(ctx, d, s)
		},
	}
	if n.cfg.Postgres.URL != "" {
		cfg.Database = func(ctx context.Context, d protocol.Drop) error {
			ours := postgres.Cluster{ID: n.data.ClusterID(), Name: n.cfg.Cluster}
			return postgres.Purge(ctx, n.cfg.Postgres.URL.Reveal(), ours, d)
		}
	}
	n.drops = drop.New(cfg)
	return nil
}

// knownNodes returns the nodes in the gossip list, whatever their status.
func (n *Node) knownNodes() (names []sharding.NodeID) {
	for _, m := range n.peers.Members() {
		names = append(names, m.Name)
	}
	return names
}

// downNodes returns the nodes that have left or failed.
func (n *Node) downNodes() (names []sharding.NodeID) {
	for _, m := range n.peers.Members() {
		if m.Status == gossip.Left || m.Status == gossip.Failed {
			names = append(names, m.Name)
		}
	}
	return names
}

// purgeDisk deletes what data_dir has of a dropped type.
func (n *Node) purgeDisk(ctx context.Context, d protocol.Drop, s *startup) error {
	if n.dir.Purged(d.Type) >= d.Index {
		return nil
	}
	purge := n.purgeUnusedStore
	if s.store != nil {
		purge = s.store.Purge
	}
	if err := purge(ctx, d); err != nil {
		return err
	}
	if err := n.resetKind(ctx, d.Type, s); err != nil {
		return err
	}
	n.log.Info("data_dir has no more state of a dropped type", "type", d.Type)
	return n.dir.RecordPurge(d.Type, d.Index)
}

// purgeUnusedStore opens the store of a node that hosts no embedded type any more, if it has one.
func (n *Node) purgeUnusedStore(ctx context.Context, d protocol.Drop) error {
	dir, id := n.dir.Path(pebblestore.DirName), n.dir.Identity().Store
	switch files, err := os.ReadDir(dir); {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return err
	case len(files) == 0:
		return nil
	}
	store, err := pebblestore.Open(pebblestore.Config{Dir: dir, ID: id, Logger: n.log})
	if err != nil {
		return err
	}
	if store.ID() != id {
		return errors.Join(fmt.Errorf("%s is the store of another node: move it elsewhere", dir), store.Close())
	}
	return errors.Join(store.Purge(ctx, d), store.Close())
}

// resetKind deletes the recorded kind of a dropped type, or replaces it if this node hosts a new type of that name.
func (n *Node) resetKind(ctx context.Context, name sharding.TypeName, s *startup) error {
	for _, g := range s.regions() {
		if g.Type == name && g.Hosts && g.Persistence == protocol.PersistEmbedded {
			t, _ := n.cfg.Type(string(name))
			return n.dir.RecordKind(ctx, name, n.storedKind(t))
		}
	}
	return n.dir.DeleteKind(name)
}
