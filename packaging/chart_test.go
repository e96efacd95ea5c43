//go:build linux

package packaging

import (
	"encoding/json"
	"errors"
	"flag"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
)

const (
	chart         = "helm/drover"
	plainManifest = "kubernetes/drover.yaml"
	httpManifest  = "kubernetes/drover-http.yaml"
)

var update = flag.Bool("update", false, "rewrite the plain manifest and the chart's copies of the monitoring files")

// object holds the fields of a Kubernetes object that the tests use.
type object struct {
	Kind     string
	Metadata metadata
	Data     map[string]string
	Spec     struct {
		PodManagementPolicy string
		UpdateStrategy      struct{ Type string }
		Template            pod
		Groups              any
		SecretName          string
		IsCA                bool
		PrivateKey          struct{ RotationPolicy string }
		URIs, DNSNames      []string
		Ingress             []struct{ From, Ports []map[string]any }
		Selector            map[string]any
		Ports               []struct{ AppProtocol string }
	}
}

// parse returns the objects of a manifest by "KIND/NAME".
func parse(t *testing.T, manifest string) map[string]object {
	t.Helper()
	objects := map[string]object{}
	for decoder := yaml.NewDecoder(strings.NewReader(manifest)); ; {
		var document any
		err := decoder.Decode(&document)
		if errors.Is(err, io.EOF) {
			return objects
		}
		require.NoError(t, err)
		text, err := json.Marshal(document)
		require.NoError(t, err)
		var o object
		require.NoError(t, json.Unmarshal(text, &o))
		objects[o.Kind+"/"+o.Metadata.Name] = o
	}
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(text)
}

// imageTag returns the chart's default tag.
func imageTag(t *testing.T) string {
	var meta map[string]string
	require.NoError(t, yaml.Unmarshal([]byte(read(t, chart+"/Chart.yaml")), &meta))
	return "v" + meta["appVersion"]
}

// render runs `helm template`, and returns its output or its error message.
func render(t *testing.T, release, values string, flags ...string) (string, error) {
	t.Helper()
	needPrograms(t, "helm")
	cmd := exec.Command("helm", "template", release, chart, "--namespace=default", "--kube-version=1.30.0", "-f", "-")
	cmd.Args = append(cmd.Args, flags...)
	var message strings.Builder
	cmd.Stdin, cmd.Stderr = strings.NewReader(values), &message
	out, err := cmd.Output()
	if err != nil {
		return "", errors.New(err.Error() + ": " + message.String())
	}
	return string(out), nil
}

func mustRender(t *testing.T, values string) map[string]object {
	t.Helper()
	out, err := render(t, "shop", values)
	require.NoError(t, err)
	return parse(t, out)
}

func checkGenerated(t *testing.T, path, want string) {
	t.Helper()
	if *update {
		require.NoError(t, os.WriteFile(path, []byte(want), 0o644))
	}
	assert.Equal(t, want, read(t, path), "%s is stale: run make manifests", path)
}

// A chart can read only its own files, and some tools that fetch charts drop symbolic links.
func TestGeneratedChartFiles(t *testing.T) {
	for _, name := range []string{"drover-alerts.yml", "drover-dashboard.json"} {
		checkGenerated(t, filepath.Join(chart, "files", name), read(t, filepath.Join("monitoring", name)))
	}
}

// The plain manifest has no ConfigMap, because `kubectl apply` would overwrite the user's node.toml.
func TestGeneratedManifest(t *testing.T) {
	for path, variant := range map[string]struct{ values, note string }{
		plainManifest: {},
		httpManifest: {
			"\ntls: {https: false}", "# The API serves plain HTTP, so the network must protect its tokens.\n",
		},
	} {
		out, err := render(t, "drover", "existingConfigMap: drover"+variant.values)
		require.NoError(t, err)
		out = regexp.MustCompile(`(?m)^(# Source: .*)?\n`).ReplaceAllString(out, "")
		checkGenerated(t, path, `# Generated from packaging/helm/drover by "make manifests".
# Three Drover nodes. First create the Secrets drover-keys and drover-tls and the ConfigMap drover, as described in
# docs/operations/kubernetes.md.
`+variant.note+strings.TrimPrefix(out, "---\n"))
	}
}

// Every kind of value reaches node.toml with its type, and a change to the file outdates the pods.
func TestChartConfig(t *testing.T) {
	const values = `
config:
  capacity: 1000000
  shutdown_timeout: 1m30s
  roles: [coordinator, compute]
  tags: {example.rack: "r \"7\" <&>", unset: null}
  gossip: {bind: "[::]:7946"}
  sharding: {fast_failover: false, buffer_messages: 100000000}
  telemetry: {sample_ratio: 0.5}
  router: [{name: work, path: /user/work}]
  routee: []
types:
  - {name: a, entity: kv, fuel: 1000000000000, config: {weights: [{zone: z1, weight: 2}], empty: {}, text: "a\nb"}}
  - {name: b, entity: http, url: "http://127.0.0.1:9000/", service: {calls: 8}}
`
	objects := mustRender(t, values)
	assert.Equal(t, `capacity = 1000000
data_dir = "/var/lib/drover"
roles = ["coordinator", "compute"]
shutdown_timeout = "1m30s"

[gossip]
bind = "[::]:7946"

[raft]
bootstrap_expect = 3

[[router]]
name = "work"
path = "/user/work"

[sharding]
buffer_messages = 100000000
fast_failover = false

[tags]
"example.rack" = "r \"7\" \u003c\u0026\u003e"

[telemetry]
sample_ratio = 0.5

[tls]
ca = "/etc/drover/tls/ca.pem"

[transport]
bind = "0.0.0.0:7947"

[[type]]
config = {empty = {}, text = "a\nb", weights = [{weight = 2, zone = "z1"}]}
entity = "kv"
fuel = 1000000000000
name = "a"

[[type]]
entity = "http"
name = "b"
service = {calls = 8}
url = "http://127.0.0.1:9000/"
`, objects["ConfigMap/"+objects["StatefulSet/shop"].Spec.Template.Spec.Volumes[0].ConfigMap.Name].Data["node.toml"])
	template := objects["StatefulSet/shop"].Spec.Template
	assert.Equal(t, 120, template.Spec.TerminationGracePeriodSeconds)
	changed := mustRender(t, strings.Replace(values, "calls: 8", "calls: 9", 1))["StatefulSet/shop"].Spec.Template
	assert.NotEqual(t, template.Metadata.Annotations, changed.Metadata.Annotations)
	assert.NotEqual(t, template.Spec.Volumes[0], changed.Spec.Volumes[0], "running pods keep their ConfigMap")
}

func TestChartOptions(t *testing.T) {
	objects := mustRender(t, `
sidecars: [{name: cart, image: cart}]
backup: {to: "s3://bucket/shop", secret: s3}
env: [{name: EXTRA, value: x}, {name: POD_IP, value: 10.0.0.1}]
monitoring: {podMonitor: true, alerts: true, dashboard: true, labels: {release: prometheus}}
`)
	spec := objects["StatefulSet/shop"].Spec.Template.Spec
	require.Len(t, spec.InitContainers, 2)
	assert.Equal(t, container{Name: "cart", Image: "cart", RestartPolicy: "Always"}, spec.InitContainers[1])
	var env string
	for _, e := range spec.Containers[0].Env {
		env += e.Name + "=" + e.Value + " "
	}
	assert.Regexp(t, `POD_IP=10.0.0.1 DROVER_GOSSIP_ADVERTISE.* DROVER_BACKUP_TO=s3://bucket/shop .* EXTRA=x $`, env)
	assert.Equal(t, 1, strings.Count(env, "POD_IP="))

	alerts := parse(t, "spec:\n  "+strings.ReplaceAll(read(t, "monitoring/drover-alerts.yml"), "\n", "\n  "))["/"]
	require.NotEmpty(t, alerts.Spec.Groups)
	assert.Equal(t, alerts.Spec.Groups, objects["PrometheusRule/shop"].Spec.Groups)
	dashboard := objects["ConfigMap/shop-dashboard"].Data["drover.json"]
	assert.JSONEq(t, read(t, "monitoring/drover-dashboard.json"), dashboard)
	assert.Equal(t, "prometheus", objects["PodMonitor/shop"].Metadata.Labels["release"])
}

// After its own restart, a kubelet of 1.35.0 to 1.35.3 never restarts a node whose sidecar has a startup probe.
func TestChartWaitsForKeysWithoutAProbe(t *testing.T) {
	copier := parse(t, read(t, plainManifest))["StatefulSet/drover"].Spec.Template.Spec.InitContainers[0]
	assert.Zero(t, copier.StartupProbe)
	assert.Contains(t, copier.Lifecycle.PostStart.Exec.Command, "copy")
}

// Helm 3.18.0 reads numbers as json.Number, which is a string. A grace period of 0 would kill a node at each eviction.
func TestChartGracePeriodFromAString(t *testing.T) {
	out, err := render(t, "shop", `terminationGracePeriodSeconds: "0"`, "--skip-schema-validation")
	require.NoError(t, err)
	assert.Equal(t, 60, parse(t, out)["StatefulSet/shop"].Spec.Template.Spec.TerminationGracePeriodSeconds)
}

// An application's own pods often have the label app with the name of the release.
func TestChartSelectsOnlyItsPods(t *testing.T) {
	want := map[string]any{"app": "shop", "app.kubernetes.io/name": "drover"}
	objects := mustRender(t, "monitoring: {podMonitor: true}")
	for _, name := range []string{"Service/shop", "Service/shop-http"} {
		assert.Equal(t, want, objects[name].Spec.Selector, name)
	}
	for _, name := range []string{"StatefulSet/shop", "PodDisruptionBudget/shop", "PodMonitor/shop"} {
		assert.Equal(t, want, objects[name].Spec.Selector["matchLabels"], name)
	}
	// The pods of released manifests have no other label.
	plain := parse(t, read(t, plainManifest))
	assert.Equal(t, map[string]any{"app": "drover"}, plain["Service/drover"].Spec.Selector)
	assert.Equal(t, map[string]any{"app": "drover"}, plain["StatefulSet/drover"].Spec.Selector["matchLabels"])
}

// A service mesh takes a port named http for plain HTTP.
func TestChartDeclaresHTTPS(t *testing.T) {
	assert.Equal(t, "https", mustRender(t, "tls: {https: true}")["Service/shop-http"].Spec.Ports[0].AppProtocol)
}

// A single node bootstraps only without gossip.join. A pod that `kubectl scale` adds would then bootstrap a second
// cluster, so it must not start.
func TestChartWithOneReplica(t *testing.T) {
	for _, values := range []string{"types: [{name: a, entity: kv, persistence: embedded}]", "existingConfigMap: c"} {
		set, env := mustRender(t, "replicas: 1\n"+values)["StatefulSet/shop"], map[string]string{}
		for _, e := range set.Spec.Template.Spec.Containers[0].Env {
			env[e.Name] = e.Value
		}
		assert.Equal(t, "[]", env["DROVER_GOSSIP_JOIN"])
		assert.Equal(t, "/etc/drover/tls/shop-0.pem", env["DROVER_TLS_CERT"])
	}
}

// The error names the value that is wrong.
func TestChartRefusesBadValues(t *testing.T) {
	for values, names := range map[string]string{
		"replica: 5":                                   "replica",
		"replicas: 0":                                  "replicas",
		"replicas: 1":                                  "min_replicas",
		"storage: {size: 10}":                          "size",
		"storage: {size: 100GB}":                       "100Gi",
		"image: {repository: 'r:5000/d:v1'}":           "image.tag",
		"backup: {to: /b, every: daily}":               "backup.every",
		"sidecars: [{name: drover, image: a}]":         "sidecars",
		"image: {tag: 1.10}":                           "tag",
		"types: [{name: a}]":                           "entity",
		"backup: {to: bucket}":                         "backup",
		"backup: {secret: s3}":                         "backup.to",
		"podLabels: {app: other}":                      "podLabels",
		"config: {type: []}":                           "config.type",
		"config: {gossip: {join: [a]}}":                "DROVER_GOSSIP_JOIN",
		"config: {http: {tokens: {admin: x}}}":         "DROVER_HTTP_TOKENS_ADMIN_FILE",
		"fullnameOverride: " + strings.Repeat("a", 53): "fullnameOverride",

		"types: [{name: a, entity: proxy, proxy: {release: /r}}]":                     "proxy.server_forgets",
		"{existingConfigMap: c, config: {capacity: 1}}":                               "existingConfigMap",
		"sidecars: [{name: a, image: a, ports: [{name: http}]}]":                      "http",
		"sidecars: [{name: a, image: a, volumeMounts: [{name: tls, mountPath: /t}]}]": "own-tls",
	} {
		_, err := render(t, "shop", values)
		assert.ErrorContains(t, err, names, values)
	}
}

// Each Certificate reaches the container tls under the name that the node expects.
func TestChartWithCertManager(t *testing.T) {
	const values = "tls: {https: true, certManager: {enabled: true, pods: 5, issuerRef: {name: ca}}}\n"
	objects := mustRender(t, values)
	template, files := objects["StatefulSet/shop"].Spec.Template, map[string]string{}
	for _, source := range template.Spec.Volumes[1].Projected.Sources {
		for _, item := range source.Secret.Items {
			files[item.Path] = source.Secret.Name + "/" + item.Key
		}
	}
	node, https := objects["Certificate/shop-4"].Spec, objects["Certificate/shop-4-http"].Spec
	assert.Subset(t, files, map[string]string{
		"ca.pem": "shop-tls/ca.pem", "shop-4.pem": node.SecretName + "/tls.crt",
		"shop-4-key.pem": node.SecretName + "/tls.key", "shop-4-http-key.pem": https.SecretName + "/tls.key",
	})
	assert.Equal(t, []string{"drover:///drover/shop-4?role=compute&role=coordinator"}, node.URIs)
	assert.Subset(t, https.DNSNames, []string{"localhost", "shop-http", "shop-4.shop.default.svc"})
	assert.Equal(t, template, mustRender(t, values+"replicas: 5")["StatefulSet/shop"].Spec.Template)
}

// Clients reach only the API.
func TestChartNetworkPolicy(t *testing.T) {
	policy := mustRender(t, "networkPolicy: {enabled: true, clients: [{namespaceSelector: {}}]}")["NetworkPolicy/shop"]
	require.Len(t, policy.Spec.Ingress, 2)
	nodes, clients := policy.Spec.Ingress[0], policy.Spec.Ingress[1]
	assert.Len(t, nodes.From, 1)
	assert.Contains(t, clients.From, map[string]any{"namespaceSelector": map[string]any{}})
	assert.Equal(t, []map[string]any{{"port": 8080.0, "protocol": "TCP"}}, clients.Ports)
}

// Nodes trust a copy of the CA's certificate, and cert-manager replaces a key at each renewal by default.
func TestCertManagerRecipeKeepsTheKeyOfTheCA(t *testing.T) {
	_, section, _ := strings.Cut(read(t, "../docs/operations/kubernetes.md"), "### Use cert-manager")
	_, recipe, _ := strings.Cut(section, "```yaml\n")
	recipe, _, _ = strings.Cut(recipe, "```")
	ca := parse(t, recipe)["Certificate/drover-ca"].Spec
	assert.True(t, ca.IsCA)
	assert.Equal(t, "Never", ca.PrivateKey.RotationPolicy)
}

func TestChartExposesProxyTypes(t *testing.T) {
	objects := mustRender(t, `{networkPolicy: {enabled: true}, types: [{name: doc, entity: proxy,
  url: "http://127.0.0.1:1234", proxy: {listen: "0.0.0.0:8000", key: "path:/{key}", server_forgets: true}}]}`)
	assert.Contains(t, objects, "Service/shop-proxy")
	clients := objects["NetworkPolicy/shop"].Spec.Ingress[1]
	assert.Contains(t, clients.Ports, map[string]any{"port": 8000.0, "protocol": "TCP"})
}
