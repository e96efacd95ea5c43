package bubble

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
)

// reportLeaks takes what synctest.Test has panicked with. If goroutines were left blocked, it fails only this test.
func reportLeaks(t *testing.T, panicked any) {
	t.Helper()
	if panicked == nil {
		return
	}
	if !strings.Contains(fmt.Sprint(panicked), "blocked goroutines remain") {
		panic(panicked)
	}
	for _, g := range stacks() {
		// hashicorp/raft never answers the futures that are in its queues when it shuts down.
		if !strings.Contains(g, "raft.(*deferError).Error") {
			t.Errorf("a goroutine has leaked:\n%s", g)
		}
	}
}

// stacks returns those of all goroutines in bubbles.
func stacks() []string {
	all := make([]byte, 16<<20)
	return slices.DeleteFunc(strings.Split(string(all[:runtime.Stack(all, true)]), "\n\n"), func(g string) bool {
		header, _, _ := strings.Cut(g, "\n")
		return !strings.Contains(header, "synctest bubble")
	})
}
