package swap

import (
	"encoding/hex"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/strategy/registry"
)

// Nodes of an earlier release take part in the same changes during an upgrade: what they send is read whole, and sent
// as they read it.
func TestWireOfTheEarlierRelease(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile(filepath.Join("testdata", "wire.txt"))
	require.NoError(t, err)
	bodies := map[string]any{
		CallPropose:                new(Proposal),
		CallChoose:                 new(Choice),
		registry.CallGetSignatures: new(registry.Signatures),
		CallStatus:                 new([]Status),
	}
	for line := range strings.Lines(string(text)) {
		call, digits, _ := strings.Cut(strings.TrimSpace(line), " ")
		if call == "#" {
			continue
		}
		sent, err := hex.DecodeString(digits)
		require.NoError(t, err)
		into := bodies[call]
		require.NotNil(t, into, call)
		delete(bodies, call)
		require.NoError(t, decoding.Unmarshal(sent, into), call)
		back, err := cbor.Marshal(into)
		require.NoError(t, err)
		assert.Equal(t, digits, hex.EncodeToString(back), call)
	}
	assert.Empty(t, bodies, "calls that the file lacks")
}
