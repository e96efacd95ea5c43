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
// readiness in RETURNS. If that is empty, the budget refuses. A deleted pod returns ready.
const fakeKubectl = `#!/bin/sh
case "$*" in
*"get statefulset"*) printf 'default 3\n2 %s new' "$OBSERVED" ;;
*"get pods"*) cat "$DIR/pods" ;;
*eviction*)
	[ -n "$RETURNS" ] || exit 1
	pod=$(sed 's/.*"name":"\(.*\)".*/\1/')
	echo "$pod" >>"$DIR/evicted"
	sed -i "s/^$pod,.*/$pod,new,$RETURNS,/" "$DIR/pods" ;;
"delete pod "*)
	echo "deleted:$3" >>"$DIR/evicted"
	sed -i "s/^$3,.*/$3,new,True,/" "$DIR/pods" ;;
*) exit 2 ;;
esac
`

// roll.sh evicts a ready pod only while all are ready.
func TestRoll(t *testing.T) {
	const (
		since                = "2026-01-01T00:00:00Z"
		up, current          = "old,True,," + since, "new,True,," + since
		down, crashed        = "old,False,," + since, "old,False,,"
		terminating, waiting = "old,True," + since + "," + since, "new,False,," + since
	)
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

		"two crash": {
			[3]string{crashed, crashed, current}, "2", "", "deleted:drover-1 deleted:drover-0", true,
		},
		"a single node grows":  {[3]string{up + ",[]", waiting, waiting}, "2", "", "deleted:drover-0", false},
		"one of two crashes":   {[3]string{crashed, down, current}, "2", "", "deleted:drover-0", false},
		"two run, but unready": {[3]string{down, down, current}, "2", "", "", false},
		"an election":          {[3]string{down, down, down}, "2", "", "", false},
		"the new one is down":  {[3]string{up, up, waiting}, "2", "True", "", false},
	} {
		t.Run(name, func(t *testing.T) {
			// A Deployment's pod with the same label does not count.
			dir, pods := t.TempDir(), "drover-7d9f8-x2k4q,,True,,"+since+"\n"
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
