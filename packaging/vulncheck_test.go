//go:build linux

package packaging

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

// govulncheck exits with 3 for a finding and with 1 without its database. The shell gives 127 if it is not installed.
func TestVulncheckSaysWhenItDidNotRun(t *testing.T) {
	for code, want := range map[string]int{"0": 0, "3": 1, "1": 2, "127": 2} {
		cmd := exec.Command("../scripts/vulncheck.sh", "sh", "-c", "exit "+code)
		out, _ := cmd.CombinedOutput()
		assert.Equal(t, want, cmd.ProcessState.ExitCode(), code)
		assert.Equal(t, want == 2, strings.Contains(string(out), "DID NOT RUN"), code)
	}
}
