package durable

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestFailingWorkLeavesItsTrace(t *testing.T) {
	var o outbox
	s := &sending{Effect: "charge", trace: "opaque"}
	o.add(s)
	o.park(s, &retry{Tries: tracedAttempts - 1}, &output{})
	assert.Equal(t, "opaque", s.trace)
	o.park(s, &retry{Tries: tracedAttempts}, &output{})
	assert.Empty(t, s.trace)
}

func TestTraceIsNotStored(t *testing.T) {
	assert.Equal(t, (&sending{Effect: "charge"}).row(), (&sending{Effect: "charge", trace: "opaque"}).row())
}
