package dataplane

import (
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/base/queue"
)

// TestBrokenRegionEndsTheProcess: whoever steps a region may catch panics, as an HTTP server does. A region that has
// broken one of its invariants must serve nobody all the same.
func TestBrokenRegionEndsTheProcess(t *testing.T) {
	const here = "DROVER_TEST_BREAK_A_REGION"
	if os.Getenv(here) != "" {
		s := &shell{inbox: queue.New[regionItem](1)}
		defer func() { _ = recover() }()
		s.inbox.Enter()
		defer s.leave()
		panic("an invariant is broken")
	}
	again := exec.CommandContext(t.Context(), os.Args[0], "-test.run", "^"+t.Name()+"$")
	again.Env = append(os.Environ(), here+"=1")
	output, err := again.CombinedOutput()
	assert.Error(t, err)
	assert.Contains(t, string(output), "an invariant is broken")
}
