package backup

import (
	"context"
	"slices"

	"github.com/droverhq/drover/sharding"
)

// Scope selects the types of a backup. The zero value has all.
type Scope struct {
	Only   []sharding.TypeName // if it is empty, the scope also has the settings of the whole cluster
	Except []sharding.TypeName // these have schedules of their own
}

// Has reports whether a type is in the scope.
func (s Scope) Has(t sharding.TypeName) bool {
	return (len(s.Only) == 0 || slices.Contains(s.Only, t)) && !slices.Contains(s.Except, t)
}

// OneType returns a view of a cluster that has a single type. Take then reads and pauses only its shards.
func OneType(c Cluster, name sharding.TypeName) Cluster {
	return scoped{c, Scope{Only: []sharding.TypeName{name}}}
}

type scoped struct {
	Cluster
	scope Scope
}

func (c scoped) Survey(ctx context.Context) (Survey, error) {
	v, err := c.Cluster.Survey(ctx)
	if err != nil {
		return v, err
	}
	outside := func(t sharding.TypeName) bool { return !c.scope.Has(t) }
	v.Types = slices.DeleteFunc(v.Types, func(t Type) bool { return outside(t.Name) })
	v.Lists = slices.DeleteFunc(v.Lists, func(l List) bool { return outside(l.Type) })
	v.Settings = slices.DeleteFunc(v.Settings, func(s Setting) bool { return outside(s.Type) })
	v.Strategies = slices.DeleteFunc(v.Strategies, func(s Strategy) bool { return outside(s.Type) })
	v.Pins = slices.DeleteFunc(v.Pins, func(p Pins) bool { return outside(p.Type) })
	v.Figures = slices.DeleteFunc(v.Figures, func(f Figures) bool { return outside(f.Type) })
	v.Unverified, v.Removed = slices.DeleteFunc(v.Unverified, outside), slices.DeleteFunc(v.Removed, outside)
	v.separate = c.scope.Except
	switch {
	case len(v.Types) == 0 && len(c.scope.Only) > 0:
		return v, conflict(`only a type with persistence = "embedded" or "postgres" can be exported`,
			"type %s keeps no state in a store", c.scope.Only[0])
	case len(v.Types)+len(v.Lists) == 0 && len(c.scope.Except) > 0:
		return v, conflict("", "every stored type has its own backup.to: remove that of [backup]")
	}
	return v, nil
}
