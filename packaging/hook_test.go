//go:build linux

package packaging

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// The hook's pod can start wherever the nodes can, and gets no proxy that would outlive its checks.
func TestUpgradeHookCanFinish(t *testing.T) {
	needPrograms(t, "helm")
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, os.DirFS(chart)))
	const hook = "templates/upgrade-check.yaml"
	text, err := os.ReadFile(filepath.Join(dir, hook))
	require.NoError(t, err)
	// Without an API server, lookup finds nothing.
	text = bytes.Replace(text, []byte(`lookup "apps/v1" "StatefulSet" .Release.Namespace $name`),
		[]byte(`fromYaml "spec: {replicas: 4, template: {spec: {containers: [{image: old}]}}}"`), 1)
	require.NoError(t, os.WriteFile(filepath.Join(dir, hook), text, 0o600))
	out, err := exec.Command("helm", "template", "shop", dir, "--kube-version=1.30.0", "--show-only", hook,
		"--set", "image.pullSecrets={private},tolerations[0].key=dedicated").CombinedOutput()
	pod := string(out)
	require.NoError(t, err, pod)
	assert.Regexp(t, `(?s)labels:.*sidecar.istio.io/inject: "false".*annotations:.*linkerd.io/inject: disabled`, pod)
	assert.Contains(t, pod, `name: "private"`)
	assert.Contains(t, pod, "key: dedicated")
	assert.NotContains(t, pod, "affinity")
}
