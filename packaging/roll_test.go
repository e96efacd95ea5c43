//go:build linux

package packaging

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A cold start needs all pods at once. Kubernetes' rolling update of such a set ignores pods that are down.
func TestKubernetesReplacesNoPodByItself(t *testing.T) {
	set := parse(t, read(t, plainManifest))["StatefulSet/drover"].Spec
	assert.Equal(t, "Parallel", set.PodManagementPolicy)
	assert.Equal(t, "OnDelete", set.UpdateStrategy.Type)
}

// fakeKubectl shows three pods of a set at the revision "new". An evicted pod returns at that revision, with the
// readiness in RETURNS.
const fakeKubectl = `#!/bin/sh
case "$*" in
*"get statefulset"*) printf 'default 3\n2 %s new' "$OBSERVED" ;;
*"get pods"*) cat "$DIR/pods" ;;
*eviction*)
	[ -n "$RETURNS" ] || exit 1
	pod=$(sed 's/.*"name":"\(.*\)".*/\1/')
	echo "$pod" >>"$DIR/evicted"
	sed -i "s/^$pod,.*/$pod,new,$RETURNS,/" "$DIR/pods" ;;
*) exit 2 ;;
esac
`

// roll.sh evicts a ready pod only while all are ready.
func TestRoll(t *testing.T) {
	const up, down, current, terminating = "old,True,", "old,False,", "new,True,", "old,True,2026-01-01T00:00:00Z"
	for name, c := range map[string]struct {
		pods              [3]string
		observed, returns string
		evicted           string
		completes         bool
	}{
		"all are ready":           {[3]string{up, up, up}, "2", "True", "drover-2 drover-1 drover-0", true},
		"all are current":         {[3]string{current, current, current}, "2", "True", "", true},
		"the update repairs one":  {[3]string{down, up, up}, "2", "True", "drover-0 drover-2 drover-1", true},
		"one stays down":          {[3]string{down, up, up}, "2", "False", "drover-0", false},
		"the update breaks pods":  {[3]string{up, up, up}, "2", "False", "drover-2", false},
		"one terminates":          {[3]string{terminating, up, up}, "2", "True", "", false},
		"one is missing":          {[3]string{"", up, up}, "2", "True", "", false},
		"the budget refuses":      {[3]string{up, up, up}, "2", "", "", false},
		"the revision is not set": {[3]string{current, current, current}, "1", "True", "", false},
	} {
		t.Run(name, func(t *testing.T) {
			dir, pods := t.TempDir(), ""
			for i, state := range c.pods {
				if state != "" {
					pods += "drover-" + "012"[i:i+1] + "," + state + "\n"
				}
			}
			for file, text := range map[string]string{"kubectl": fakeKubectl, "pods": pods, "evicted": ""} {
				require.NoError(t, os.WriteFile(filepath.Join(dir, file), []byte(text), 0o700))
			}
			roll := exec.Command(filepath.Join("kubernetes", "roll.sh"))
			roll.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "DIR="+dir, "TIMEOUT=0",
				"OBSERVED="+c.observed, "RETURNS="+c.returns)
			out, err := roll.CombinedOutput()
			assert.Equal(t, c.completes, err == nil, "%v: %s", err, out)
			evicted, err := os.ReadFile(filepath.Join(dir, "evicted"))
			require.NoError(t, err)
			assert.Equal(t, c.evicted, strings.Join(strings.Fields(string(evicted)), " "))
		})
	}
}
