package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"

	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/postgres"
)

// adoptedType is a type in the tables, compared with a configuration.
type adoptedType struct {
	Name        string   `json:"name"`
	Kind        string   `json:"kind,omitempty"`
	ShardCounts []uint32 `json:"shardCounts"`
	Status      string   `json:"status"`

	KeySeparator string `json:"key_separator,omitempty"`

	shards, note string
}

// compareTypes returns an error for the first type with which a node would not start.
func compareTypes(stored []postgres.StoredType, c *config.Config) (types []adoptedType, misfit error) {
	types = []adoptedType{}
	for _, s := range stored {
		a := adoptedType{Name: string(s.Name), Kind: s.Kind, Status: "ok"}
		a.ShardCounts, a.shards = s.Layout.Counts(), s.Layout.String()
		if a.KeySeparator = s.Layout.KeySeparator; a.KeySeparator != "" {
			a.shards += fmt.Sprintf(", key separator %q", a.KeySeparator)
		}
		misfit = cmp.Or(misfit, a.compare(s.Layout, c))
		types = append(types, a)
	}
	return types, misfit
}

func (a *adoptedType) compare(layout postgres.Layout, c *config.Config) error {
	t, found := c.Type(a.Name)
	if !found || t.Persistence != config.PersistPostgres {
		a.Status = "missing"
		a.note = `its rows are not served or backed up until a node has the type with persistence = "postgres". ` +
			"To delete them, add the type, remove it again, and run drover cluster drop-type " + a.Name
		return nil
	}
	refuse := func(err error, hint string) error {
		a.Status = "misfit"
		return command.WithHint(fmt.Errorf("type %s: %w; nothing was changed", a.Name, err), hint)
	}
	service := t.Entity == "http" || t.Entity == "wasm"
	if a.Kind != "" && a.Kind != t.Entity && service != (a.Kind == journal.ServiceKind) {
		return refuse(fmt.Errorf("its state was written by %s, and the configuration has entity = %q",
			a.Kind, t.Entity), "set entity back, and give the new kind a type with another name")
	}
	switch err := layout.Check(uint32(t.Shards), t.KeySeparator); {
	case errors.Is(err, postgres.ErrMixedLayout):
		a.Status, a.note = "mixed", err.Error()+"; keep the number that the cluster last had"
	case err != nil:
		return refuse(err, layout.Hint(t.KeySeparator))
	case a.Kind != "" && a.Kind != t.Entity && !service:
		a.note = fmt.Sprintf("the configuration has entity = %q, which may misread the state of %q", t.Entity, a.Kind)
	}
	return nil
}

func writeAdoptedTypes(w io.Writer, types []adoptedType) error {
	if len(types) == 0 {
		return nil
	}
	notes := "\n"
	err := command.Table(w, func(row func(...string)) {
		row("TYPE", "KIND", "SHARDS", "CONFIGURATION")
		for _, t := range types {
			row(t.Name, cmp.Or(t.Kind, "unknown"), t.shards, t.Status)
			if t.note != "" {
				notes += fmt.Sprintf("warning: type %s: %s\n", t.Name, t.note)
			}
		}
	})
	if err != nil {
		return err
	}
	return command.WriteText(w, notes)
}
