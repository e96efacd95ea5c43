package cli

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/api/spec"
)

func TestRevertSaysWhatAnOperatorsNameStandsFor(t *testing.T) {
	for release, says := range map[string]bool{"drover:revert": true, "drover:import": true, "v2": false, "": false} {
		notes := strings.Join(revertNotes(spec.RevertAllRequest{WrittenBy: release}), "\n")
		assert.Equal(t, says, strings.Contains(notes, "not only the last"), release)
	}
}
