package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/pebblestore"
	"github.com/droverhq/drover/internal/storage/postgres"
	"github.com/droverhq/drover/sharding"
)

// openStores opens the stores that this node's types need, each once, and gives them to the types.
func (n *Node) openStores(ctx context.Context, s *startup) error {
	open := map[string]journal.Store{}
	for i := range s.types {
		t := &s.types[i]
		where := t.Info.Persistence
		if !t.Info.Hosts || where == "" {
			continue
		}
		if open[where] == nil {
			store, err := n.openStore(ctx, where, s)
			if err != nil {
				return err
			}
			s.add("the store of entities ("+where+")", store.Close)
			open[where] = store
		}
		t.Store = open[where]
		if database, is := t.Store.(*postgres.Store); is {
			t.Info.Database = database.ID()
			if err := n.checkShards(ctx, &t.Info, database); err != nil {
				return err
			}
		}
		if err := n.checkKind(ctx, t.Info.Type, t.Store, s); err != nil {
			return err
		}
	}
	return nil
}

func (n *Node) openStore(ctx context.Context, where string, s *startup) (journal.Store, error) {
	if where == protocol.PersistEmbedded {
		if err := n.checkOldLogMark(); err != nil {
			return nil, err
		}
		store, err := pebblestore.Open(pebblestore.Config{
			Dir:        n.dir.Path(pebblestore.DirName),
			ID:         n.dir.Identity().Store,
			Logger:     n.log,
			FS:         n.opts.platform.storeFS,
			WitnessDir: n.opts.platform.witnessDir,
			OnCorrupt: func(err error) {
				n.life.Fail(noStore(err, "start the node again: it moves the store aside and rebuilds its replicas"))
			},
		})
		if err != nil {
			hint := "docs/operations/recovery.md says what a full disk needs, and one that fails"
			if errors.Is(err, journal.ErrDamaged) {
				hint = "restore a copy of the directory; or discard its state: move the directory elsewhere, start " +
					"the node, and run drover shard recover TYPE SHARD --accept-data-loss for a shard that waits"
			}
			return nil, noStore(err, hint)
		}
		if err := n.knowStore(store); err != nil {
			return nil, errors.Join(err, store.Close())
		}
		if n.copies, err = n.openCopies(store); err != nil {
			return nil, errors.Join(noStore(err, "docs/operations/recovery.md says what a damaged store "+
				"needs"), store.Close())
		}
		s.store, s.empty = store, s.empty || store.Seen() == 0
		return n.copies, nil
	}
	store, err := postgres.Open(ctx, postgres.Config{
		URL:        n.cfg.Postgres.URL.Reveal(),
		Logger:     n.log,
		Cluster:    postgres.Cluster{ID: n.dir.Cluster(), Name: n.cfg.Cluster},
		OnMismatch: func(err error) { n.life.Fail(noDatabase(err)) },
		Drops:      func() []protocol.Drop { return n.data.Drops() },
	})
	if err != nil {
		return nil, noDatabase(err)
	}
	return store, nil
}

func noDatabase(err error) error {
	if _, is := errors.AsType[*postgres.MismatchError](err); is {
		return noStore(err, "correct postgres.url, or gossip.join if the node should be in that cluster; if that "+
			"cluster is lost for good, take over its tables with drover cluster adopt")
	}
	return noStore(err, postgres.Hint(err))
}

// bindDatabase lets the node use its database, if it has one, for the cluster that has accepted it.
func (n *Node) bindDatabase(cluster sharding.Incarnation) {
	if store, is := n.stores[string(config.PersistPostgres)].(*postgres.Store); is {
		store.Join(cluster)
	}
}

// knowStore refuses the store of another node, which only looks like this one's. A node that has not been in a cluster
// yet takes what it finds, and its first cluster judges that.
//
// A directory that is gone, as one that is not mounted, is made anew under the same ID. The cluster knows how much the
// store had, and refuses the empty one.
func (n *Node) knowStore(store *pebblestore.Store) error {
	mine, is := n.dir.Identity().Store, store.ID()
	if is == mine {
		return nil
	}
	if n.dir.Cluster().IsZero() {
		return n.dir.SetStore(is)
	}
	err := fmt.Errorf("%s is not the store of node %s, but one of another data_dir (its ID is %s, and that of this "+
		"node's is %s)", n.dir.Path(pebblestore.DirName), n.self.Node, is, mine)
	return noStore(err, "return the directory to its node, and restore this node's store or mount its disk; if "+
		"that one is lost, move the directory elsewhere and start the node: it says what to do next")
}

// storeError ends the start of a node whose store cannot be used.
type storeError struct {
	error
	hint string
}

func (e *storeError) Unwrap() error { return e.error }

// Hint is the next step.
func (e *storeError) Hint() string { return e.hint }

func noStore(err error, hint string) error { return &storeError{err, hint} }

// persistenceOf gives where the entities of a type keep their state, as the cluster knows it: empty for memory. A kind
// that keeps no state has no use for a store.
func persistenceOf(t config.Type, k sharding.Kind) string {
	if !k.Keeps() || t.Persistence == config.PersistMemory {
		return ""
	}
	return string(t.Persistence)
}
