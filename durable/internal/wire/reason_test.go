package wire

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/sharding"
)

func TestUnavailableErrorKeepsOnlyTheCodeOfItsCause(t *testing.T) {
	err := &UnavailableError{Cause: reason.With(reason.Overloaded, sharding.ErrBadMessage)}
	assert.Equal(t, reason.Overloaded, reason.Of(err))
	assert.ErrorIs(t, err, sharding.ErrUnavailable)
	assert.NotErrorIs(t, err, sharding.ErrBadMessage)
}
