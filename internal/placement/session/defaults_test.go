package session

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol"
)

// The log drops DefaultStandby under version 13, so the node offers it again.
func TestDefaultsAreOfferedAfterActivation(t *testing.T) {
	s := New(Config{Regions: []protocol.RegionInfo{{Type: "t", DefaultStandby: true}}})
	registrations := func(active uint8) (n int) {
		leading := &protocol.Leading{Term: 1, Active: active}
		for _, c := range s.Step(1, DirectiveReceived{From: member("l"), Coordinator: true, Message: leading}) {
			send, _ := c.(SendLeader)
			if _, is := send.Message.(*protocol.Register); is {
				n++
			}
		}
		return n
	}
	assert.Equal(t, 1, registrations(protocol.VersionOfSafeDefaults-1))
	assert.Zero(t, registrations(protocol.VersionOfSafeDefaults-1))
	assert.Equal(t, 1, registrations(protocol.VersionOfSafeDefaults))
	assert.Zero(t, registrations(protocol.VersionOfSafeDefaults))
}
