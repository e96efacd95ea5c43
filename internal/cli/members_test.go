package cli

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/httpapi"
)

// A message may quote a service, and must not control the terminal.
func TestConditionsArePrintable(t *testing.T) {
	var out strings.Builder
	conditions := []httpapi.MemberCondition{{Cause: "service", Message: "down\x1b[2J\n"}}
	require.NoError(t, printConditions(&out, []httpapi.MemberView{{Name: "a"}, {Name: "b", Conditions: conditions}}))
	assert.Regexp(t, `^node b is unhealthy \(service\): down[^\x1b\n]*\n$`, out.String())
}
