package conformance_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/service/contract"
)

func effect(name, key string) []byte {
	return contract.AppendEffect(nil, "conformance", "a", name, nil, key)
}

// An effect that has returned gets a final answer, so that it does not run again.
func testUnstorableResult(t *testing.T, code contract.Code) {
	body, err := code.Call(t.Context(), effect("nan", "k"))
	require.NoError(t, err)
	answer, err := contract.DecodeAnswer(body)
	require.NoError(t, err)
	require.NotNil(t, answer.Refused)
	require.Equal(t, contract.CodeBadResult, answer.Refused.Code)
}
