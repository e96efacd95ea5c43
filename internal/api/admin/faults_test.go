package admin

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol"
)

func TestEachFaultIsOneWarning(t *testing.T) {
	local := protocol.Conditions{
		{Fault: protocol.FaultDisk, Message: "full"},
		{Fault: protocol.FaultDatabase, Message: "no database"},
		{Fault: protocol.FaultService, Type: "cart", Message: "no carts"},
		{Fault: protocol.FaultService, Type: "order", Message: "no orders"},
	}
	attributed := protocol.Conditions{
		{Fault: protocol.FaultDisk, Message: "nearly full"},
		{Fault: protocol.FaultPartition},
		{Fault: protocol.FaultDatabase, Type: "cart"},
		{Fault: protocol.FaultDatabase, Type: "order"},
		{Fault: protocol.FaultService, Type: "order", Message: "an earlier error"},
		{Fault: protocol.FaultSlowDisk, Message: "slow"},
	}
	assert.Equal(t, []string{
		"full", unhealthyPrefix + "no database", "no carts", unhealthyPrefix + "no orders", unhealthyPrefix + "slow",
	}, faultWarnings(local, attributed, true))
	assert.Equal(t, []string{unhealthyPrefix + "nearly full"}, faultWarnings(nil, attributed[:2], false))
}
