package workerapi

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestRedactKeepsOnlyTheLeadersWords(t *testing.T) {
	const both = ShardsKeepFailing + PreparationFailed
	for _, own := range []string{"", StartTimedOut, "3" + WorkersDied, ShardsKeepFailing + NoReason, both + Withheld} {
		assert.Equal(t, own, Redact(own))
	}
	for _, text := range []string{"secret", StartTimedOut + " secret", "secret 3" + WorkersDied, "secret" + both} {
		assert.Equal(t, Withheld, Redact(text))
		assert.Equal(t, both+Withheld, Redact(both+text))
	}
}
