package leasegate

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestAFailedCheckDemandsTheLeaseAndIsResumedOnce(t *testing.T) {
	demands := 0
	d := New(func() { demands++ })
	assert.False(t, d.Set(0, 250))
	assert.True(t, d.Covers(249))
	assert.True(t, d.Needed())
	assert.False(t, d.Needed())

	assert.False(t, d.Covers(250))
	assert.False(t, d.Covers(251))
	assert.Equal(t, 1, demands)
	assert.False(t, d.Set(300, 290), "it has expired on its way")
	assert.True(t, d.Set(300, 500))
	assert.False(t, d.Set(400, 600))
}
