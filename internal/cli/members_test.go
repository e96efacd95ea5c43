package cli

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
)

// A message may quote a service, and must not control the terminal.
func TestConditionsArePrintable(t *testing.T) {
	var out strings.Builder
	conditions := []spec.MemberCondition{{Cause: "service", Message: "down\x1b[2J\n"}}
	require.NoError(t, printConditions(&out, []spec.MemberView{{Name: "a"}, {Name: "b", Conditions: conditions}}))
	assert.Regexp(t, `^node b is unhealthy \(service\): down[^\x1b\n]*\n$`, out.String())
}
