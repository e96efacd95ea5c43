package cli

import (
	"cmp"
	"fmt"
	"log/slog"
	"slices"

	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// checkFixedKeys returns the edits for which the node of this data_dir would not start again. It goes by what the
// node has recorded there.
func checkFixedKeys(c *config.Config) (warnings []string, refused []refusal) {
	if _, err := datadir.Check(c.DataDir, sharding.NodeID(c.Name)); err != nil {
		return nil, nil // it may be another node's, and checkPlace reports it
	}
	previous, err := datadir.OpenPreviousConfig(c.DataDir, nil, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, []refusal{{"data_dir", err.Error()}}
	}
	for _, t := range config.Resolve(c, nil).Types {
		fixed, known := previous.Fixed(sharding.TypeName(t.Name))
		if !known {
			continue
		}
		key, text := changedFixedKey(t, fixed)
		if key == "" {
			key, text = changedKind(c.DataDir, t)
		}
		if key != "" {
			refused = append(refused, refusal{"type." + t.Name + "." + key, text})
		} else if fixed.Persistence == string(config.PersistPostgres) && t.Persistence != config.PersistPostgres {
			warnings = append(warnings, fmt.Sprintf(`type.%s.persistence was "postgres": the node does not start `+
				"beside others that still have that, and the type would begin empty", t.Name))
		}
	}
	return warnings, refused
}

// changedFixedKey returns the first key of a type that the cluster would refuse, and why.
func changedFixedKey(t config.Type, was datadir.FixedKeys) (key, text string) {
	const next = "set it back, or give the type another name"
	switch {
	case was.Workers && t.Entity != config.EntityWorker:
		return "entity", "the cluster has this as a worker type: " + next
	case !was.Workers && t.Entity == config.EntityWorker:
		return "entity", "this type has entities in the cluster: " + next
	case was.Named != t.Worker.Named:
		return "worker.named", fmt.Sprintf("it is %t in the cluster, and cannot change: %s", was.Named, next)
	case was.KeySeparator != t.KeySeparator:
		return "key_separator", fmt.Sprintf("it is %q in the cluster, and cannot change: %s", was.KeySeparator, next)
	case len(was.Shards) > 0 && !slices.Contains(was.Shards, uint32(t.Shards)):
		return "shards", fmt.Sprintf("the cluster has %d, and this file %d: set shards = %[1]d, or first run "+
			"drover cluster reshard %[3]s while this node runs", was.Shards[len(was.Shards)-1], t.Shards, t.Name)
	case was.Persistence == protocol.PersistEmbedded && t.Persistence != config.PersistEmbedded:
		return "persistence", fmt.Sprintf(`the cluster has "embedded", and this file %q: %s`,
			cmp.Or(t.Persistence, config.PersistMemory), next)
	}
	return "", ""
}

// changedKind reports an entity that cannot read the state in data_dir.
func changedKind(dir string, t config.Type) (key, text string) {
	recorded, err := datadir.KindIn(dir, sharding.TypeName(t.Name))
	isSameService := recorded == journal.ServiceKind && contract.IsKind(t.Entity)
	if err != nil || recorded == "" || recorded == t.Entity || isSameService {
		return "", ""
	}
	return "entity", fmt.Sprintf("the state in data_dir is that of the kind %q, which %q cannot read: set it back, or "+
		"give the type another name; if the type has no state, or its kind was only renamed, delete %s",
		recorded, t.Entity, datadir.KindFileIn(dir, sharding.TypeName(t.Name)))
}
