package conformance_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/service/remote"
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

// cancelledID is the entity whose effect the node cancels. That is no failure, so no log may name it.
const cancelledID = "changed-its-mind"

// A handler is cancelled at the request's timeout, and when its connection ends.
func testCancellation(t *testing.T, code contract.Code) {
	ctx, cancel := context.WithTimeout(t.Context(), patient)
	defer cancel()
	_, err := code.Call(ctx, contract.AddTimeout(effect("wait", "k-1"), 20*time.Millisecond))
	require.ErrorAs(t, err, new(*remote.StatusError))
	awaitHandlers(t, code, "0")

	go code.Call(ctx, contract.AppendEffect(nil, "conformance", cancelledID, "wait", nil, "k-2"))
	awaitHandlers(t, code, "1")
	cancel()
	awaitHandlers(t, code, "0")
}

func awaitHandlers(t *testing.T, code contract.Code, n string) {
	require.Eventually(t, func() bool {
		body, _ := code.Call(t.Context(), effect("waiting", "k"))
		answer, _ := contract.DecodeAnswer(body)
		return string(answer.Value) == n
	}, patient, 10*time.Millisecond, "want %s running handlers", n)
}
