package durable

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/sharding"
)

func TestEffectWithUnstorableResultSaysThatItSucceeded(t *testing.T) {
	payload, err := wire.EncodeCommand("charge", 1)
	require.NoError(t, err)
	_, err = typedEffect(func(context.Context, string, int) (string, error) { return "\xff", nil })(
		t.Context(), "key", payload)
	require.ErrorContains(t, err, "the effect has succeeded, but its result cannot be stored")
}

// A command without a message takes null, true and {}.
func TestNoneInJSON(t *testing.T) {
	for text, valid := range map[string]bool{"null": true, "true": true, "{}": true, "false": false, "0": false} {
		_, _, err := sharding.Codecs[None, None]{}.DecodeMessage([]byte("\x01" + text))
		require.Equal(t, valid, err == nil, "%s: %v", text, err)
	}
}

// The internal packages find an Error wherever it is in a chain.
func TestErrorIsFoundInAnyChain(t *testing.T) {
	no := &Error{Code: "no", Text: "never"}
	for _, err := range []error{no, fmt.Errorf("wrapped: %w", no), Keep(no), errors.Join(context.Canceled, no)} {
		require.Equal(t, no, refusalIn(wire.ToEntityError(err)))
		require.ErrorIs(t, wire.RefusalOf(err), no)
	}
	require.Nil(t, wire.RefusalOf(nil))
	require.Nil(t, wire.RefusalOf((*Error)(nil)))
}
