package backup

import (
	"context"
	"slices"

	"github.com/droverhq/drover/sharding"
)

// OneType returns a view of a cluster that has a single type. Take then reads and pauses only its shards.
func OneType(c Cluster, name sharding.TypeName) Cluster { return oneType{c, name} }

type oneType struct {
	Cluster
	name sharding.TypeName
}

func (c oneType) Survey(ctx context.Context) (Survey, error) {
	v, err := c.Cluster.Survey(ctx)
	if err != nil {
		return v, err
	}
	v.Types = slices.DeleteFunc(v.Types, func(t Type) bool { return t.Name != c.name })
	v.Unverified = slices.DeleteFunc(v.Unverified, func(t sharding.TypeName) bool { return t != c.name })
	if v.Removed = nil; len(v.Types) == 0 {
		return v, conflict(`only a type with persistence = "embedded" or "postgres" can be exported`,
			"type %s keeps no state in a store", c.name)
	}
	return v, nil
}
