package metadata

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol"
)

func TestSlownessIsNoReasonToDiscardState(t *testing.T) {
	slowness := protocol.Conditions{{Fault: protocol.FaultSlowDisk}, {Fault: protocol.FaultPacketLoss}}
	assert.Equal(t, Healthy, severityFor(&Type{name: "t"}, slowness))
	assert.Equal(t, Healthy, severityFor(&Type{name: "t", persistence: "postgres"}, slowness[:1]))
	assert.Equal(t, Slow, severityFor(&Type{name: "t", persistence: "postgres"}, slowness))
	assert.Zero(t, severityFor(&Type{name: "t"}, protocol.Conditions{{Fault: "service", Type: "u"}}))
}

func TestFullDiskDoesNotHideASlowOne(t *testing.T) {
	both := protocol.Conditions{{Fault: protocol.FaultDisk}, {Fault: protocol.FaultSlowDisk}}
	embedded := &Type{persistence: protocol.PersistEmbedded}
	assert.False(t, severityFor(embedded, both[:1]).Sheds())
	assert.True(t, severityFor(embedded, both).Sheds())
}
