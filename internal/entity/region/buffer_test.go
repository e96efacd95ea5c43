package region

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/entity/ordering"
	"github.com/droverhq/drover/internal/protocol"
)

func TestRefusedMessageIsNotCopied(t *testing.T) {
	b := &buffers{budget: NewBudget(1, 1), borrowed: &protocol.Deliver{Entity: "too long"}}
	sh := &shard{}
	assert.Zero(t, testing.AllocsPerRun(100, func() { b.admit(sh, &ordering.Message{Deliver: b.borrowed}, false) }))
	assert.Zero(t, b.messages)
}
