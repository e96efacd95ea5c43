package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/pebblestore"
	"github.com/droverhq/drover/internal/storage/postgres"
	"github.com/droverhq/drover/sharding"
)

// embeddedKinds has its records in data_dir, and its rows in the store.
type embeddedKinds struct {
	*datadir.Dir
	*pebblestore.Store
}

const serviceKind = journal.ServiceKind

// ifDropped is for a node that was down during a drop. It hears of that only after it has started.
const ifDropped = "; if the type was dropped, start this node once without it"

// storedKind is the name under which stores and backups record the kind of a type.
func (n *Node) storedKind(t config.Type) string {
	if n.isService(t) {
		return serviceKind
	}
	return t.Entity
}

// checkKind refuses a type whose state was written by another entity kind.
func (n *Node) checkKind(ctx context.Context, name sharding.TypeName, store journal.Store, s *startup) error {
	records, inDatabase := store.(journal.KindRecords)
	accept := fmt.Sprintf("run DELETE FROM drover_kinds WHERE type = '%s'", name)
	if !inDatabase {
		records, accept = embeddedKinds{n.dir, s.store}, "delete "+n.dir.KindFile(name)
	}
	t, _ := n.cfg.Type(string(name))
	kind := n.storedKind(t)
	switch other, err := journal.CheckKind(ctx, records, name, kind); {
	case err != nil:
		n.log.Warn("cannot check which entity kind wrote the state of a type", "type", name, "error", err)
	case other == serviceKind:
		return noStore(fmt.Errorf("type %s has the state of a service, which the compiled-in kind %q cannot read",
			name, t.Entity),
			`set entity = "http" or "wasm" again, and give the new kind a type with another name`+ifDropped)
	case other != "" && kind == serviceKind:
		return noStore(fmt.Errorf("type %s has the state of the compiled-in kind %q, which a service cannot read",
			name, other), fmt.Sprintf("set entity = %q again, and give the service a type with another name", other)+
			ifDropped)
	case other != "":
		return noStore(fmt.Errorf("type %s has the state of the compiled-in kind %q, which the kind %q may misread or "+
			"overwrite", name, other, t.Entity),
			fmt.Sprintf("set entity = %q again, and give the new kind a type with another name; "+
				"if the kind was only renamed, %s", other, accept)+ifDropped)
	}
	return nil
}

// checkShards refuses a type whose rows were written with another number of shards or key separator. It runs before the
// node joins, so that the cluster does not learn the wrong one. An embedded store needs no such check: a cluster
// accepts no store with another cluster's state.
func (n *Node) checkShards(ctx context.Context, info *protocol.RegionInfo, store *postgres.Store) error {
	name, shards := info.Type, info.NumShards
	layout, err := store.Layout(ctx, name)
	if err != nil {
		return noDatabase(fmt.Errorf("cannot check the number of shards of type %s: %w", name, err))
	}
	switch err := layout.Check(shards, info.KeySeparator); {
	case errors.Is(err, postgres.ErrMixedLayout):
		n.log.Error("a type has misplaced entities", "type", name, "shards", shards, "reason", err,
			"hint", "see docs/operations/postgres.md, The number of shards")
	case err != nil:
		return noStore(fmt.Errorf("type %s: %w", name, err), layout.Hint(info.KeySeparator)+ifDropped)
	case layout.Split != nil: // a new cluster takes over the result of the reshard
		info.NumShards, info.InitialShards = layout.Split.Count(), layout.Split.Initial()
	}
	store.UseKeySeparator(name, info.KeySeparator, layout)
	return nil
}

// unknownTypes warns of types that have rows in the database and that the cluster does not know, as after an adoption.
// It says nothing if the database does not answer quickly.
func (n *Node) unknownTypes(ctx context.Context) (warnings []string) {
	const timeout = 500 * time.Millisecond
	store, is := n.stores[string(config.PersistPostgres)].(*postgres.Store)
	if !is || store.Refuses() != nil || n.data.ClusterID().IsZero() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	stored, _ := store.Types(ctx)
	known, drops := n.data.Types(), n.data.Drops()
	for _, t := range stored {
		dropped := slices.ContainsFunc(drops, func(d protocol.Drop) bool { return d.Type == t })
		if !dropped && !slices.Contains(known, t) {
			warnings = append(warnings, fmt.Sprintf("type %s has rows in PostgreSQL, but the cluster does not know "+
				"it: they are not served or backed up; add the type to node.toml (drover cluster adopt without "+
				"--confirm shows its kind and shards)", t))
		}
	}
	return warnings
}
