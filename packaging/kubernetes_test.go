//go:build linux

package packaging

import (
	"crypto/tls"
	"encoding/pem"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var released = flag.String("released", "", "a `directory` with the source and bin/drover of a release")

// node waits until the node of a pod runs.
func (k *kubelet) node(pod string) (node *process) {
	k.t.Helper()
	eventually(k.t, pod+" runs", func() error {
		k.mu.Lock()
		defer k.mu.Unlock()
		if node = k.nodes[pod]; node == nil {
			return errNotFound
		}
		return nil
	})
	return node
}

// drover is `kubectl exec POD -- drover`.
func (k *kubelet) drover(pod, line string) (string, error) {
	out, err := k.node(pod).command(strings.Fields("/usr/bin/drover " + line)...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("drover %s: %w: %s", line, err, out)
	}
	return string(out), err
}

// pods returns the UID of each pod.
func (k *kubelet) pods() map[string]string {
	var list struct{ Items []pod }
	require.NoError(k.t, k.api("GET", "/pods", "", &list))
	uids := map[string]string{}
	for _, p := range list.Items {
		uids[p.Metadata.Name] = p.Metadata.UID
	}
	return uids
}

// configMap returns the name of the ConfigMap with the pod's node.toml.
func (p *pod) configMap() string {
	return p.Spec.Volumes[slices.IndexFunc(p.Spec.Volumes, func(v volume) bool { return v.Name == "config" })].
		ConfigMap.Name
}

func (k *kubelet) mustSecret(name string) map[string]string {
	files, err := k.secret(name)
	require.NoError(k.t, err)
	return files
}

// increment adds 1 to several counters through a pod, and checks that no earlier increment is lost.
func (k *kubelet) increment(pod string, want int) {
	k.t.Helper()
	for id := range 6 {
		ask := fmt.Sprintf("entity ask counter c%d ", id)
		eventually(k.t, "the counter is served", func() error {
			_, err := k.drover(pod, ask+`{"get":true}`)
			return err
		})
		out, err := k.drover(pod, ask+`{"add":1}`)
		require.NoError(k.t, err)
		require.JSONEq(k.t, fmt.Sprintf(`{"value":%d}`, want), out)
	}
}

// checkPod checks that a pod is a healthy member, and that only its container tls has the keys of others.
func (k *kubelet) checkPod(name string, img *image) {
	t, node := k.t, k.node(name)
	t.Helper()
	out, err := node.command(img.health...).CombinedOutput()
	require.NoError(t, err, "the image's health check: %s", out)
	members, err := k.drover(name, "cluster members")
	require.NoError(t, err)
	assert.Regexp(t, `(?m)^`+name+` +up .* `+node.pod.address+`:7947 +zone-of-`+name, members)
	assert.NoError(t, do("! grep 'cache of compiled strategies' "+filepath.Join(k.dir, name+".log")))
	for _, c := range node.pod.processes[1:] {
		keys := strings.Fields(k.must("cd " + c.root + "; grep -sRl 'PRIVATE KEY' etc || true"))
		if c == node {
			own := "etc/drover/tls/" + name
			assert.Contains(t, keys, own+"-key.pem")
			assert.Subset(t, []string{own + "-key.pem", own + "-http-key.pem"}, keys)
		} else {
			assert.Empty(t, keys, c.Name)
		}
	}
}

const shopValues = `
types:
  - {name: counter, entity: counter, require: team, persistence: embedded, standby: 2, min_replicas: 2}
  - {name: cart, entity: http, url: "http://127.0.0.1:9000/", persistence: embedded, standby: 2, min_replicas: 2}
sidecars:
  - {name: cart, image: "cart:v1"}
config: {tags: {team: shop}}
tagsFromLabels: {place: topology.kubernetes.io/zone, unset: no-such-label}
`

// serviceImage has the sample service in Go.
func serviceImage(t *testing.T) *image {
	img := &image{root: filepath.Join(imageDir(t), "cart"), entrypoint: []string{"/cart"}}
	require.NoError(t, do("CGO_ENABLED=0 go build -buildvcs=false -o "+img.root+"/cart ../sdk/go/template"))
	return img
}

// A release keeps its data and its Secrets through an upgrade, a rotation, a scale-up and a scale-down.
func TestHelm(t *testing.T) {
	var img *image
	k := startKubernetes(t, func() map[string]*image {
		img = buildImage(t)
		return map[string]*image{"drover:" + imageTag(t): img, "drover:next": img, "cart:v1": serviceImage(t)}
	})
	require.NoError(t, os.WriteFile(filepath.Join(k.dir, "values.yaml"), []byte(shopValues), 0o600))
	const upgrade = "helm upgrade shop $CHART -n prod --reuse-values "

	// The API server knows every field that the other values add.
	k.must(`helm template all $CHART -f $CHART/../../testdata/all-values.yaml |
		kubectl create -n prod --dry-run=server --validate=strict --warnings-as-errors -f -`)

	// Each pod waits for its certificate, and the first is alive while it waits for the others.
	k.must("helm install shop $CHART -n prod -f values.yaml")
	k.must("secrets.sh shop 1 -n prod")
	first := k.node("shop-0")
	eventually(t, "the first pod is alive", func() error { return first.probe(first.LivenessProbe) })
	require.NoError(t, first.probe(first.StartupProbe))
	require.ErrorContains(t, first.probe(first.ReadinessProbe), "503")
	require.Equal(t, img.command, first.Args, "the image starts as the pods do")
	user := first.pod.Spec.SecurityContext
	require.Equal(t, fmt.Sprintf("%d:%d", user.RunAsUser, user.FSGroup), img.user)
	k.must("secrets.sh shop 3 -n prod; roll.sh shop -n prod")
	k.increment("shop-0", 1)
	keys, certs := k.mustSecret("shop-keys"), k.mustSecret("shop-tls")
	assert.NotContains(t, certs, "ca-key.pem")

	// Applications and Prometheus have tokens of their own, and neither may administer the cluster.
	as := func(role, line string) error {
		_, err := k.drover("shop-1", line+" --token "+keys[role])
		return err
	}
	eventually(t, "the sidecar serves an application", func() error {
		return as("client", `entity ask cart c {"add":{"item":"tea","count":1}}`)
	})
	assert.Error(t, as("client", "cluster pause"))
	assert.NoError(t, as("read", "cluster members"))
	assert.Error(t, as("read", `entity ask counter c {"add":1}`))

	// An upgrade leaves the pods to roll.sh.
	before := k.pods()
	_, err := k.shell(upgrade + "--set image.tag=missing")
	require.ErrorContains(t, err, "shop-check")
	oldConfig := "kubectl get -n prod -o jsonpath={.data} configmap " + first.pod.configMap()
	mounted := k.must(oldConfig)
	edited := strings.Replace(shopValues, "require: team,", `require: team=shop, strategy: "builtin:leastshard",`, 1)
	require.NoError(t, os.WriteFile(filepath.Join(k.dir, "values.yaml"), []byte(edited), 0o600))
	k.must(upgrade + "-f values.yaml --set image.tag=next,config.log.format=json")
	assert.Equal(t, mounted, k.must(oldConfig))
	assert.Equal(t, before, k.pods())
	k.must("roll.sh shop -n prod")
	for name, uid := range k.pods() {
		assert.NotEqual(t, before[name], uid)
		k.checkPod(name, img)
	}
	k.increment("shop-1", 2)
	for line, want := range map[string]string{
		"cluster set":   `type\.counter\.require +team=shop`,
		"strategy list": `counter .*leastshard`,
	} {
		eventually(t, "the cluster has the new values", func() error {
			out, err := k.drover("shop-1", line)
			if err == nil && !regexp.MustCompile(want).MatchString(out) {
				return errors.New(out)
			}
			return err
		})
	}

	// A scale-up needs a certificate, and changes neither the other pods nor their certificates.
	before = k.pods()
	_, err = k.shell(upgrade + "--set replicas=4")
	require.ErrorContains(t, err, "secrets.sh shop 4")
	_, err = k.shell("drover tls ca --out other; CERTS=other secrets.sh shop 4 -n prod")
	require.ErrorContains(t, err, "lacks the CA")
	k.must("secrets.sh shop 4 -n prod; " + upgrade + "--set replicas=4; roll.sh shop -n prod")
	assert.Subset(t, k.pods(), before)
	assert.Equal(t, keys, k.mustSecret("shop-keys"))
	assert.Subset(t, k.mustSecret("shop-tls"), certs)
	k.checkPod("shop-3", img)
	k.increment("shop-3", 3)
	_, err = k.shell(oldConfig)
	assert.ErrorContains(t, err, "not found", "no pod uses it any more")
	shown, err := k.drover("shop-3", "config show /etc/drover/node.toml")
	require.NoError(t, err)
	assert.Regexp(t, `(?s)place = "zone-of-shop-3".*team = "shop"`, shown)

	// New certificates, a new token and a new gossip key reach the running nodes.
	const token = "abcdefghijklmnopqrstuvwxyz"
	k.must("secrets.sh --renew shop 4 -n prod")
	require.NoError(t, k.api("PATCH", "/secrets/shop-keys", fmt.Sprintf(`{"stringData":{"admin":%q,"gossip":%q}}`,
		token+"\n", keys["gossip"]+"\n"+strings.Repeat("A", 43)+"=\n"), nil))
	renewed := k.mustSecret("shop-tls")
	for name := range k.pods() {
		require.NotEqual(t, certs[name+"-http.pem"], renewed[name+"-http.pem"])
		eventually(t, name+" has the new files", func() error { return rotated(k.node(name), token, renewed) })
	}
	assert.Error(t, as("admin", "cluster members"))

	_, err = k.shell(upgrade + "--set replicas=2")
	require.ErrorContains(t, err, "one node at a time")
	_, err = k.drover("shop-0", "cluster drain shop-3 --wait 3m")
	require.NoError(t, err)
	k.must(upgrade + "--set replicas=3; kubectl wait -n prod --for=delete pod/shop-3 --timeout=3m")
	_, err = k.drover("shop-0", "cluster forget shop-3")
	require.NoError(t, err)
	_, err = k.shell(upgrade + "--set replicas=2 --dry-run=server")
	require.ErrorContains(t, err, "data-shop-3")
	k.must("kubectl delete -n prod pvc data-shop-3")
	_, err = k.shell(upgrade + "--set replicas=2")
	require.ErrorContains(t, err, "shop-check")
	k.must("grep 'verdict: degraded' shop-check.log; kubectl delete -n prod pod shop-check")
	assert.Equal(t, before, k.pods())
	k.increment("shop-2", 4)
}

// rotated checks that a node accepts the token, has two gossip keys, and uses its certificates in files.
func rotated(node *process, token string, files map[string]string) error {
	name := node.pod.Metadata.Name
	request, err := http.NewRequest(http.MethodGet, "https://"+node.pod.address+":8080/metrics", nil)
	if err != nil {
		return err
	}
	request.Header.Set("Authorization", "Bearer "+token)
	reply, err := insecureClient.Do(request)
	if err != nil {
		return err
	}
	defer reply.Body.Close()
	metrics, err := io.ReadAll(reply.Body)
	if n := strings.Count(string(metrics), "\ndrover_gossip_key_primary{"); n != 2 {
		return errors.Join(err, fmt.Errorf("%s, with %d keys", reply.Status, n))
	}
	own, err := os.ReadFile(filepath.Join(node.root, "etc", "drover", "tls", name+".pem"))
	if string(own) != files[name+".pem"] || peerPEM(reply.TLS) != files[name+"-http.pem"] {
		return errors.Join(err, errors.New("it has an old certificate"))
	}
	return nil
}

func peerPEM(state *tls.ConnectionState) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: state.PeerCertificates[0].Raw}))
}

// A cluster that was installed from a release's manifest for plain HTTP takes today's, and then becomes a Helm
// release, which keeps the scheme until it is told to serve HTTPS.
func TestManifestUpgrade(t *testing.T) {
	if *released == "" {
		t.Skip("needs -released; run make kubernetes")
	}
	var img *image
	old := *released
	manifest, err := os.ReadFile(old + "/packaging/" + httpManifest)
	require.NoError(t, err)
	oldName := regexp.MustCompile(`image: "?(drover:[^"\s]+)`).FindSubmatch(manifest)
	require.NotNil(t, oldName, "the image of the released manifest")
	k := startKubernetes(t, func() map[string]*image {
		img = buildImage(t)
		oldImage := *img
		oldImage.root = img.root + "-old"
		require.NoError(t, do(fmt.Sprintf("cp -a %s %s; cp %s/bin/drover %[2]s/usr/bin", img.root, oldImage.root, old)))
		// The tree has the tag of the release until its version is raised.
		return map[string]*image{"drover:released": &oldImage, "drover:" + imageTag(t): img}
	})
	k.must(`kubectl config set-context --current --namespace prod
		drover tls ca --out certs
		for n in 0 1 2; do drover tls cert --ca certs --name drover-$n; done
		kubectl create secret generic drover-tls $(ls certs/*.pem | grep -v ca-key | sed 's/^/--from-file=/')
		kubectl create secret generic drover-keys --from-literal=gossip="$(openssl rand -base64 32)" \
			$(for role in admin client read; do echo --from-literal=$role=$(openssl rand -hex 16); done)
		kubectl create configmap drover --from-file=` + old + `/packaging/node.toml
		sed 's/` + string(oldName[1]) + `/drover:released/' ` + old + `/packaging/` + httpManifest + ` |
			kubectl apply -f -
		roll.sh`)
	k.increment("drover-0", 1)

	before := k.pods()
	k.must("kubectl apply -f $CHART/../../" + httpManifest)
	assert.Equal(t, before, k.pods())
	k.must("roll.sh")
	for name := range before {
		k.checkPod(name, img)
	}
	k.increment("drover-1", 2)

	before = k.pods()
	k.must(`case $(helm version --short) in v3.*) ;; *) flags=--server-side=false ;; esac
		helm install drover $CHART --set existingConfigMap=drover --take-ownership $flags; roll.sh`)
	assert.Equal(t, before, k.pods())
	k.must("secrets.sh drover 4; helm upgrade drover $CHART --set replicas=4,tls.https=true; roll.sh")
	k.checkPod("drover-3", img)
	k.increment("drover-3", 3)

	// The volumes and the Secrets outlast the release, and the storage settings can change with the StatefulSet.
	k.must("helm uninstall drover; kubectl wait --for=delete pod -l app=drover --timeout=3m")
	k.must("helm install drover $CHART --set replicas=4; roll.sh")
	before = k.pods()
	k.must(`kubectl delete statefulset drover --cascade=orphan
		helm upgrade drover $CHART --set replicas=4,storage.size=20Gi; roll.sh`)
	assert.Equal(t, before, k.pods())
	k.increment("drover-2", 4)
}
