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

// A new release serves HTTPS, and an upgrade keeps the scheme that the clients use, unless tls.https is set.
func TestChartScheme(t *testing.T) {
	needPrograms(t, "helm")
	pod := func(scheme string) string {
		return "{spec: {containers: [{readinessProbe: {httpGet: {scheme: " + scheme + "}}}]}}"
	}
	set := func(scheme string) string { return "{spec: {template: " + pod(scheme) + "}}" }
	for name, tc := range map[string]struct{ set, pod, value, want string }{
		"new":              {"{}", "{}", "", "HTTPS"},
		"new without":      {"{}", "{}", "false", "HTTP"},
		"upgrade of HTTP":  {set("HTTP"), "{}", "", "HTTP"},
		"upgrade of HTTPS": {set("HTTPS"), pod("HTTP"), "", "HTTPS"},
		"orphaned pods":    {"{}", pod("HTTP"), "", "HTTP"},
		"switch":           {set("HTTP"), pod("HTTP"), "true", "HTTPS"},
	} {
		// Without an API server, lookup finds nothing.
		dir := t.TempDir()
		require.NoError(t, os.CopyFS(dir, os.DirFS(chart)))
		helpers := filepath.Join(dir, "templates", "_helpers.tpl")
		require.NoError(t, os.WriteFile(helpers, []byte(strings.NewReplacer(
			`lookup "apps/v1" "StatefulSet" .Release.Namespace $name`, `fromYaml "`+tc.set+`"`,
			`lookup "v1" "Pod" .Release.Namespace (printf "%s-0" $name)`, `fromYaml "`+tc.pod+`"`,
		).Replace(read(t, helpers))), 0o600))
		cmd := exec.Command("helm", "template", "shop", dir, "--kube-version=1.30.0")
		if tc.value != "" {
			cmd.Args = append(cmd.Args, "--set", "tls.https="+tc.value)
		}
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		node := parse(t, string(out))["StatefulSet/shop"].Spec.Template.Spec.Containers[0]
		env := map[string]string{}
		for _, e := range node.Env {
			env[e.Name] = e.Value
		}
		assert.Equal(t, tc.want, node.ReadinessProbe.HTTPGet.Scheme, name)
		assert.Equal(t, tc.want == "HTTPS", env["DROVER_HTTP_TLS_CERT"] != "", name)
		assert.Equal(t, tc.want == "HTTP", env["DROVER_HTTP_ALLOW_UNENCRYPTED"] == "true", name)
	}
}
