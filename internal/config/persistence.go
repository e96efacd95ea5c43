package config

import (
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/base/tomldoc"
)

// A type that names no persistence keeps its state in memory. That is rarely intended for a durable kind, so a Config
// remembers whether "memory" was chosen or is only the default. In a Type written in Go, the empty value is the
// default. Resolve and PersistenceWarning are not methods, because package node exports Config.

// Resolve returns the configuration with the default in place of each empty Persistence, and with trimmed labels. It
// does not change c.
func Resolve(c *Config) *Config {
	out := withTrimmedLabels(c)
	for i, t := range c.Types {
		if t.Persistence != "" {
			continue
		}
		out = out.With(slices.Clone(out.Types))
		out.Types[i].Persistence = PersistMemory
		out.defaultPersistence = append(slices.Clone(out.defaultPersistence), t.Name)
	}
	return out
}

// notePersistence records the types whose persistence no layer has set.
func (l *loader) notePersistence() {
	for i, t := range l.config.Types {
		if _, named := l.set[tomldoc.Index("type", i)+".persistence"]; !named {
			l.config.defaultPersistence = append(l.config.defaultPersistence, t.Name)
		}
	}
}

// PersistenceWarning returns the warning for a type of a durable kind, or "" if the type names its persistence.
func PersistenceWarning(c *Config, t Type) string {
	if t.Proxy.Key != "" || t.Persistence != PersistMemory || !slices.Contains(c.defaultPersistence, t.Name) {
		return ""
	}
	return fmt.Sprintf("type %s sets no persistence, so its entities lose their state at each restart or move: "+
		`set persistence = "embedded" or "postgres", or "memory" if that is intended; `+
		"for a running cluster see docs/operations/install.md#changing-persistence", t.Name)
}
