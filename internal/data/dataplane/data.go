package dataplane

import (
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// CheckData is CheckStored for an operator's access to states.
func (p *Plane) CheckData(t sharding.TypeName, operation string) error {
	return p.checkStored(t, operation, protocol.VersionOfData)
}

// CheckUpgrade is CheckStored for an operator's upgrade of states.
func (p *Plane) CheckUpgrade(t sharding.TypeName) error {
	return p.checkStored(t, "an upgrade of entities", protocol.VersionOfEntityUpgrades)
}
