package config

import (
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/internal/base/tomldoc"
)

// colocationProblem says why a type cannot follow the one that it names, or returns "".
func (c *Config) colocationProblem(t *Type) string {
	leading, found := c.Type(t.ColocateWith)
	name := tomldoc.QuoteText(t.ColocateWith)
	switch {
	case t.ColocateWith == "":
		return ""
	case !found:
		var names []string
		for _, other := range c.Types {
			names = append(names, other.Name)
		}
		return fmt.Sprintf("%s is no [[type]] of this file%s", name, tomldoc.DidYouMean(t.ColocateWith, names))
	case leading.Name == t.Name:
		return name + " is this type: name the one that it follows"
	case leading.ColocateWith != "":
		return fmt.Sprintf("%s follows another type, and there are no chains: name %s", name,
			tomldoc.QuoteText(leading.ColocateWith))
	case leading.Persistence != t.Persistence && (c.isKnownToStore(&leading) || c.isKnownToStore(t)):
		return name + " has another persistence: give both types the same"
	}
	shards := leading.Shards
	for shards > 0 && shards < t.Shards && shards < 1<<30 {
		shards *= 2
	}
	if shards != t.Shards {
		return fmt.Sprintf("%s has %d shards: give this type as many, or that times 2, 4, 8 and so on", name,
			leading.Shards)
	}
	return ""
}

// weakerRequires warns of each follower whose own require replaces that of its leading type without repeating it.
func (c *Config) weakerRequires() (warnings []string) {
	for _, t := range c.Types {
		leading, found := c.Type(t.ColocateWith)
		if !found {
			continue
		}
		own, _ := selector.ParseRequire(t.Require) // both have been validated
		inherited, _ := selector.ParseRequire(leading.Require)
		if len(own) > 0 && !own.Includes(inherited) {
			warnings = append(warnings, fmt.Sprintf("type %s has its own require, so it does not inherit %q from %s, "+
				"and may be on nodes that do not match that: add those terms to it, unless that is intended", t.Name,
				inherited, leading.Name))
		}
	}
	return warnings
}

func (t *Type) stores() bool {
	return t.Persistence == PersistEmbedded || t.Persistence == PersistPostgres
}

// isKnownToStore is false for a program's own kind that names no persistence, because the kind may not be durable. The
// cluster checks those.
func (c *Config) isKnownToStore(t *Type) bool {
	builtIn := slices.Contains(Entities, t.Entity) || isService(t.Entity, nil)
	return t.stores() && (builtIn || EmbeddedByDefault(c, t.Name) == "")
}
