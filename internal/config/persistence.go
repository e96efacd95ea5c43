package config

import (
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/base/tomldoc"
)

// A type that names no persistence is embedded, unless it is a proxy or a worker type. Kinds that are not durable
// ignore that. In a Type written in Go, the empty value is the default.
//
// The defaults of standby and min_replicas depend on the number of hosts, so they stay unset in a Config, and the
// cluster applies them. These are functions and not methods, because package node exports Config.

// StandbyUnset is Type.Standby if no layer has set it.
const StandbyUnset = -1

// Resolve returns the configuration with the default in place of each empty Persistence, and with trimmed labels. kinds
// are the program's own. It does not change c.
func Resolve(c *Config, kinds []string) *Config {
	out := withTrimmedLabels(c)
	for i, t := range c.Types {
		if t.Persistence == "" {
			out = out.With(slices.Clone(out.Types))
			out.setDefaultPersistence(i, kinds, &Error{Key: "type." + t.Name + ".persistence"})
		}
	}
	return out
}

// resolveStorage does that for the types whose persistence no layer has set.
func (l *loader) resolveStorage(kinds []string) {
	for i, t := range l.config.Types {
		path := tomldoc.Index("type", i)
		if _, named := l.set[path+".persistence"]; !named {
			l.config.setDefaultPersistence(i, kinds, l.place(path+".persistence"))
		} else if t.Persistence == "" {
			l.fail(path+".persistence", `"" is none of memory, embedded, postgres`)
		}
		if _, named := l.set[path+".standby"]; named && t.Standby == StandbyUnset {
			l.fail(path+".standby", "-1 is out of range (want 0 to 2)")
		}
	}
}

// unsetPersistence is a type that is embedded by default, and the place where it would say otherwise.
type unsetPersistence struct {
	name  string
	place *Error
}

func (c *Config) setDefaultPersistence(i int, kinds []string, place *Error) {
	t := &c.Types[i]
	if isProxy(t.Entity, kinds) || IsWorker(t.Entity, kinds) {
		t.Persistence = PersistMemory
		return
	}
	t.Persistence = PersistEmbedded
	c.defaultPersistence = append(slices.Clone(c.defaultPersistence), unsetPersistence{t.Name, place})
}

// EmbeddedByDefault returns the place of a type in its file, such as "node.toml:7:1: type.cart.persistence", if the
// type is embedded only because it names no persistence. Otherwise it returns "".
func EmbeddedByDefault(c *Config, name string) string {
	t, _ := c.Type(name)
	for _, unset := range c.defaultPersistence {
		if unset.name == name && t.Persistence == PersistEmbedded {
			place := *unset.place
			place.Message = "not set"
			return place.Error()
		}
	}
	return ""
}

// PersistenceSteps names both ways out for a type that is embedded by default, and in memory on running nodes.
func PersistenceSteps(name string) string {
	return fmt.Sprintf(`write persistence = "memory" to keep type %s in memory; or, to store its state from now on, `+
		`write "embedded" on all nodes, and stop them all before you start any again`, name)
}

// ReplicaDefaults reports whether the cluster chooses a type's standby, and its min_replicas.
func ReplicaDefaults(t Type) (standby, minReplicas bool) {
	embedded := t.Persistence == PersistEmbedded
	return embedded && t.Standby == StandbyUnset, embedded && t.MinReplicas == 0 && t.Standby != 0
}

// HasStandbys reports whether a type has standbys in a cluster with enough hosts.
func HasStandbys(t Type) bool { return t.mostStandbys() > 0 }

// mostStandbys returns how many standbys a type has in a cluster with enough hosts.
func (t *Type) mostStandbys() int {
	if t.Standby == StandbyUnset && t.Persistence == PersistEmbedded {
		return 2
	}
	return max(t.Standby, 0)
}

// isUnset reports whether a key is persistence, standby, min_replicas or on_finding, and has no value.
func (c *Config) isUnset(k key, i int) bool {
	return k.name == "persistence" && c.Types[i].Persistence == "" ||
		k.name == "on_finding" && c.Types[i].OnFinding == "" ||
		k.name == "standby" && c.Types[i].Standby == StandbyUnset ||
		k.name == "min_replicas" && c.Types[i].MinReplicas == 0
}
