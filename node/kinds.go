package node

import (
	"context"
	"fmt"

	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/pebblestore"
	"github.com/droverhq/drover/sharding"
)

// warnOfDefaultPersistence logs the types of durable kinds that keep their state in memory without having asked to.
func (n *Node) warnOfDefaultPersistence() {
	for _, t := range n.cfg.Types {
		if warning := config.PersistenceWarning(n.cfg, t); warning != "" && n.kindOf(t).Keeps() {
			n.log.Warn(warning)
		}
	}
}

// embeddedKinds has its records in data_dir, and its rows in the store.
type embeddedKinds struct {
	*datadir.Dir
	*pebblestore.Store
}

// serviceKind is recorded for both kinds of service, since they store the same state. Neither name would do: a program
// may have a kind that is called "http".
const serviceKind = "a service (http or wasm)"

// ifDropped is for a node that was down during a drop. It hears of that only after it has started.
const ifDropped = "; if the type was dropped, start this node once without it"

// storedKind is the name under which stores and backups record the kind of a type.
func (n *Node) storedKind(t config.Type) string {
	if n.isService(t) {
		return serviceKind
	}
	return t.Entity
}

// checkKind looks for a type whose state was written by another entity kind. Between two compiled-in kinds that is only
// a warning, since the program may have renamed its kind. A change from or to a service is refused.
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
		n.log.Warn("the entity of a type has changed while it has state: the new kind may misread or overwrite it",
			"type", name, "entity", t.Entity, "previous", other,
			"hint", fmt.Sprintf("set entity = %q again, and give the new kind a type with another name; "+
				"if the kind was only renamed, %s", other, accept))
	}
	return nil
}
