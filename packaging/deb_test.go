//go:build linux

package packaging

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// release makes what `make dist` makes for this machine, and gives its folder. The folder that PACKAGING_DIST names
// keeps it for the next run.
func release(t *testing.T, version string) string {
	t.Helper()
	dir := filepath.Join(cmp.Or(os.Getenv("PACKAGING_DIST"), work), "dist-"+version)
	if _, err := os.Stat(filepath.Join(dir, "SHA256SUMS")); err == nil {
		return dir
	}
	cmd := exec.Command("make", "-C", "..", "dist", "VERSION="+version)
	cmd.Env = append(os.Environ(), "TARGETS=linux/"+runtime.GOARCH, "OUT="+dir, "GZIP_LEVEL=1")
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	return dir
}

func deb(t *testing.T, version string) string {
	t.Helper()
	return filepath.Join(release(t, version), "drover_"+strings.TrimPrefix(version, "v")+"_"+runtime.GOARCH+".deb")
}

// The package as its users live with it: installed, configured, started, upgraded, removed, purged.
func TestPackage(t *testing.T) {
	need(t)
	first, second := deb(t, "v1.0.0"), deb(t, "v1.0.1")
	n := boot(t, "a")

	n.put("a", first, "")
	assert.Contains(t, n.on("a", "dpkg -i drover_1.0.0_*.deb"), "drover: not started yet; ")
	assert.Equal(t, "root:drover 750 /etc/drover\nroot:drover 640 /etc/drover/node.toml\n"+
		"root:drover 750 /etc/drover/tls\ndrover:drover 700 /var/lib/drover\n",
		n.on("a", "stat -c '%U:%G %a %n' /etc/drover /etc/drover/node.toml /etc/drover/tls /var/lib/drover"))
	assert.Empty(t, n.on("a", "dpkg --verify drover"))
	const units = "drover.service drover-check.service drover-worker@poller.service"
	assert.Empty(t, n.on("a", "systemd-analyze verify "+units))
	n.on("a", "ls /usr/share/doc/drover/copyright /usr/share/doc/drover/docs/operations/install.md")
	n.on("a", "cd /usr/share/drover/monitoring && ls prometheus.yml drover-alerts.yml drover-dashboard.json")

	// One node that founds its cluster alone.
	n.on("a", "drover tls ca --out certs && drover tls cert --ca certs --name a")
	n.on("a", "install -g drover -m 640 certs/ca.pem /etc/drover/tls/ca.pem")
	n.on("a", "install -g drover -m 640 certs/a.pem /etc/drover/tls/node.pem")
	n.on("a", "install -g drover -m 640 certs/a-key.pem /etc/drover/tls/node-key.pem")
	n.on("a", `sed -i "s|GOSSIP-KEY|$(openssl rand -base64 32)|; s|^join = .*|join = []|" /etc/drover/node.toml`)
	n.on("a", "systemctl enable --now drover") // returns once it serves
	assert.Contains(t, n.on("a", "drover ready"), "serves")
	assert.Contains(t, n.on("a", `drover entity ask counter user-42 '{"add":2}'`), `{"value":2}`)
	assert.Equal(t, "drover\n", n.on("a", "ps -o user= -C drover"))
	n.on("a", "drover shard pin counter 7 a")
	n.on("a", "systemctl reload drover")
	n.on("a", "drover ready")

	// The upgrade restarts the node, and keeps what it decided and what the administrator wrote.
	cluster := n.on("a", "grep -o '\"cluster\": *\"[^\"]*\"' /var/lib/drover/node.json")
	n.put("a", second, "")
	n.on("a", "dpkg -i drover_1.0.1_*.deb")
	assert.Regexp(t, `(?m)^a +up .* v1\.0\.1$`, n.on("a", "drover cluster members"))
	assert.Contains(t, n.on("a", "journalctl -u drover"), "msg=stopped", "the first one ended in an orderly way")
	assert.Equal(t, cluster, n.on("a", "grep -o '\"cluster\": *\"[^\"]*\"' /var/lib/drover/node.json"))
	assert.Contains(t, n.on("a", "drover shard explain counter 7 --json"), `"pinned": "a"`)
	assert.Contains(t, n.on("a", "cat /etc/drover/node.toml"), "join = []")

	n.on("a", "dpkg --remove drover")
	_, err := n.try("a", "ps -C drover")
	require.Error(t, err, "it has ended")
	n.on("a", "ls /var/lib/drover/node.json /etc/drover/node.toml /etc/drover/tls/node-key.pem")
	n.on("a", "dpkg --purge drover")
	assert.Empty(t, n.on("a", "find /etc /var/lib /usr /lib -path '*drover*' -not -path '*/dpkg/*'"))
}
