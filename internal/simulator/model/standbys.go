package model

import (
	"slices"

	"github.com/droverhq/drover/sharding"
)

// SetStandbys changes a type's standby in the file of every node. It must be called before Elect.
func (m *Model) SetStandbys(t sharding.TypeName, count uint8) {
	for _, n := range m.Nodes {
		n.regions = slices.Clone(n.regions)
		for k := range n.regions {
			if g := &n.regions[k]; g.Type == t {
				g.Standby, g.MinReplicas = count, min(g.MinReplicas, count+1)
				g.DefaultStandby, g.DefaultMinReplicas = false, g.DefaultMinReplicas && count > 0
			}
		}
	}
}
