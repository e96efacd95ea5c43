//go:build linux

package e2e

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

// Certificates, the CA, tokens and gossip keys are rotated as docs/operations/security.md says, and no request fails.
// Nodes a and b never restart. Connections between nodes outlive a rotation, so c restarts to make new ones.
func TestRotation(t *testing.T) {
	beside(t)
	old, next := newGeneration(t), newGeneration(t)
	api := &secureClient{}
	api.use(t, old, old)
	r := &rotation{t: t, api: api, volumes: map[*node]*secretVolume{}}
	r.cluster = keepers(t, slices.Concat(calm, production, []string{"type.kv.shards=16"}), func(n *node) {
		r.mount(n, n.name == "b", old.certificates(n), trusting(old), tokensOf(old), gossipKeysOf(old))
	})
	a, b, c := r.nodes[0], r.nodes[1], r.nodes[2]
	r.load = startSteadyLoad(r.cluster, 100)
	r.load.progress()
	oldStream := r.openEvents(a)

	t.Log("renew the certificates")
	r.update(r.nodes, old.certificates)

	t.Log("step 1: accept the new CA, tokens and key")
	r.update(r.nodes, func(*node) fileSet {
		return mergeFiles(trusting(old, next), tokensOf(old, next), gossipKeysOf(old, next))
	})
	api.use(t, next, old, next)

	t.Log("step 2: use the new certificates and key, with new connections while the nodes differ")
	useNext := func(n *node) fileSet { return mergeFiles(next.certificates(n), gossipKeysOf(next, old)) }
	r.update([]*node{a}, useNext)
	r.restart(c)
	r.update([]*node{b, c}, useNext)
	require.Empty(t, oldStream, "a stream has ended while its token was valid")

	t.Log("step 3: remove the old CA, tokens and key")
	api.use(t, next, next)
	r.update(r.nodes, func(*node) fileSet { return mergeFiles(trusting(next), tokensOf(next), gossipKeysOf(next)) })
	r.restart(c)
	a.awaitMembers(map[string]string{"a": "up", "b": "up", "c": "up"})
	a.awaitReplicas()
	r.load.end()

	eventually(t, "the stream of the old token ends", func() error {
		if len(oldStream) == 0 {
			return errNotYet
		}
		return nil
	})
	for _, n := range r.nodes {
		r.requireOnly(n, next, old)
	}
	r.requireOldNodesRefused(old, next)
}

// fileSet is the contents of a node's secret files, by name.
type fileSet map[string]string

func mergeFiles(parts ...fileSet) fileSet {
	all := fileSet{}
	for _, part := range parts {
		maps.Copy(all, part)
	}
	return all
}

// generation is one CA, one token for each role, and one gossip key.
type generation struct {
	t         *testing.T
	dir, ca   string
	tokens    map[string]string // by role
	gossipKey string
}

func newGeneration(t *testing.T) *generation {
	g := &generation{
		t: t, dir: t.TempDir(), gossipKey: base64.StdEncoding.EncodeToString([]byte(rand.Text() + rand.Text())[:32]),
		tokens: map[string]string{"admin": rand.Text(), "read": rand.Text(), "client": rand.Text()},
	}
	g.run("ca", "--out", g.dir)
	g.ca = g.read(g.dir, "ca.pem")
	return g
}

func (g *generation) run(args ...string) {
	out, err := exec.Command(drover, append([]string{"tls"}, args...)...).CombinedOutput()
	require.NoError(g.t, err, "%s", out)
}

func (g *generation) read(dir, name string) string {
	text, err := os.ReadFile(filepath.Join(dir, name))
	require.NoError(g.t, err)
	return string(text)
}

// certificates issues new certificates to a node, for the transport and for HTTPS.
func (g *generation) certificates(n *node) fileSet {
	out := g.t.TempDir()
	g.run("cert", "--ca", g.dir, "--out", out, "--name", n.name)
	g.run("cert", "--ca", g.dir, "--out", out, "--name", n.name, "--http", "127.0.0.1")
	return fileSet{
		"node.pem": g.read(out, n.name+".pem"), "node-key.pem": g.read(out, n.name+"-key.pem"),
		"http.pem": g.read(out, n.name+"-http.pem"), "http-key.pem": g.read(out, n.name+"-http-key.pem"),
	}
}

func trusting(all ...*generation) fileSet {
	f := fileSet{}
	for _, g := range all {
		f["ca.pem"] += g.ca
	}
	return f
}

func tokensOf(all ...*generation) fileSet {
	f := fileSet{}
	for _, g := range all {
		for role, token := range g.tokens {
			f[role+".tokens"] += token + "\n"
		}
	}
	return f
}

func gossipKeysOf(all ...*generation) fileSet {
	f := fileSet{}
	for _, g := range all {
		f["gossip.keys"] += g.gossipKey + "\n"
	}
	return f
}

// secretFiles gives each file's key in node.toml, and the name under which the node reloads it.
var secretFiles = map[string]struct{ key, reloadedAs string }{
	"ca.pem":        {"tls.ca", "tls"},
	"node.pem":      {"tls.cert", "tls"},
	"node-key.pem":  {"tls.key", "tls"},
	"http.pem":      {"http.tls.cert", "http.tls"},
	"http-key.pem":  {"http.tls.key", "http.tls"},
	"admin.tokens":  {"http.tokens.admin_file", "http.tokens.admin_file"},
	"read.tokens":   {"http.tokens.read_file", "http.tokens.read_file"},
	"client.tokens": {"http.tokens.client_file", "http.tokens.client_file"},
	"gossip.keys":   {"gossip.keys_file", "gossip.keys"},
}

// secretVolume is the directory of a node's secret files.
type secretVolume struct {
	dir     string
	inPlace bool // files are overwritten; otherwise all are replaced at once, as in a Kubernetes Secret volume
	files   fileSet
}

func (v *secretVolume) write(t *testing.T, changed fileSet) {
	t.Helper()
	v.files = mergeFiles(v.files, changed)
	writeAll := func(dir string, f fileSet) {
		for name, text := range f {
			require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		}
	}
	if v.inPlace {
		writeAll(v.dir, changed)
		return
	}
	// Each file is a link through ..data, which is a link to the directory of the current version.
	version, err := os.MkdirTemp(v.dir, "..version")
	require.NoError(t, err)
	writeAll(version, v.files)
	data := filepath.Join(v.dir, "..data")
	previous, err := os.Readlink(data)
	if err != nil {
		for name := range v.files {
			require.NoError(t, os.Symlink(filepath.Join("..data", name), filepath.Join(v.dir, name)))
		}
	}
	require.NoError(t, os.Symlink(version, data+"_tmp"))
	require.NoError(t, os.Rename(data+"_tmp", data))
	require.NoError(t, os.RemoveAll(previous))
}

// secureClient sends the driver's requests over HTTPS, with the weakest token that allows them. Every fourth request
// has a new connection.
type secureClient struct {
	sent atomic.Int64

	mu          sync.RWMutex // read-locked by requests until they have their answer
	tokens      map[string]string
	kept, fresh *http.Transport
}

// use sets the tokens and the trusted CAs. No request with the previous ones is unanswered when it returns.
func (s *secureClient) use(t *testing.T, tokens *generation, trusted ...*generation) {
	roots := x509.NewCertPool()
	require.True(t, roots.AppendCertsFromPEM([]byte(trusting(trusted...)["ca.pem"])))
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tokens = tokens.tokens
	s.kept = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, MaxIdleConnsPerHost: 16}
	s.fresh = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}
	t.Cleanup(s.kept.CloseIdleConnections)
}

func (s *secureClient) RoundTrip(r *http.Request) (*http.Response, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	role := "admin"
	switch {
	case strings.HasPrefix(r.URL.Path, "/entities/"):
		role = "client"
	case r.Method == http.MethodGet:
		role = "read"
	}
	r = r.Clone(r.Context())
	r.URL.Scheme, r.GetBody = "https", nil // without GetBody, net/http does not repeat a write either
	r.Header.Set("Authorization", "Bearer "+s.tokens[role])
	if s.sent.Add(1)%4 == 0 {
		return s.fresh.RoundTrip(r)
	}
	return s.kept.RoundTrip(r)
}

// rotation is a secured cluster under load.
type rotation struct {
	*cluster
	t       *testing.T
	api     *secureClient
	load    *steadyLoad
	volumes map[*node]*secretVolume
}

// mount gives a node its files, and configures it to use them.
func (r *rotation) mount(n *node, inPlace bool, parts ...fileSet) {
	v := &secretVolume{dir: r.t.TempDir(), inPlace: inPlace}
	v.write(r.t, mergeFiles(parts...))
	for name, f := range secretFiles {
		n.set = append(n.set, f.key+"="+filepath.Join(v.dir, name))
	}
	r.volumes[n], n.client = v, &http.Client{Transport: r.api, Timeout: client.Timeout}
}

// update changes files on some nodes, waits until they are loaded, and lets the load go on for a while.
func (r *rotation) update(nodes []*node, change func(*node) fileSet) {
	r.t.Helper()
	type value struct {
		node *node
		name string
	}
	reloads := func(v value) int {
		return strings.Count(v.node.log(), fmt.Sprintf(`msg="reloaded files" node=%s name=%s `, v.node.name, v.name))
	}
	before := map[value]int{}
	for _, n := range nodes {
		changed := change(n)
		for name := range changed {
			v := value{n, secretFiles[name].reloadedAs}
			before[v] = reloads(v)
		}
		r.volumes[n].write(r.t, changed)
	}
	eventually(r.t, "the files are reloaded", func() error {
		for v, count := range before {
			if reloads(v) == count {
				return fmt.Errorf("not %s on node %s", v.name, v.node.name)
			}
		}
		return nil
	})
	r.load.progress()
}

// restart restarts a node, which the load avoids meanwhile.
func (r *rotation) restart(n *node) {
	r.t.Helper()
	inUse := &r.load.inUse[slices.Index(r.nodes, n)]
	func() {
		inUse.Lock()
		defer inUse.Unlock()
		n.terminate()
		n.start()
		n.awaitReady()
	}()
	r.load.progress()
}

// openEvents follows a node's events with the current token. The channel gets a value when the stream ends.
func (r *rotation) openEvents(n *node) chan struct{} {
	request, err := http.NewRequestWithContext(r.t.Context(), http.MethodGet, "https://"+n.http+"/cluster/events", nil)
	require.NoError(r.t, err)
	answer, err := r.api.RoundTrip(request)
	require.NoError(r.t, err)
	require.Equal(r.t, http.StatusOK, answer.StatusCode)
	ended := make(chan struct{}, 1)
	go func() {
		defer answer.Body.Close()
		io.Copy(io.Discard, answer.Body)
		ended <- struct{}{}
	}()
	return ended
}

// requireOnly checks that a node serves its last certificate and has only the secrets of next. Its log has no secret.
func (r *rotation) requireOnly(n *node, next, old *generation) {
	t := r.t
	t.Helper()
	certificate, _ := pem.Decode([]byte(r.volumes[n].files["http.pem"]))
	for role, token := range old.tokens {
		request, err := http.NewRequest(http.MethodGet, "https://"+n.http+"/cluster", nil)
		require.NoError(t, err)
		request.Header.Set("Authorization", "Bearer "+token)
		answer, err := r.api.fresh.RoundTrip(request)
		require.NoError(t, err)
		answer.Body.Close()
		require.Equal(t, http.StatusUnauthorized, answer.StatusCode, "the old %s token on node %s", role, n.name)
		require.True(t, bytes.Equal(certificate.Bytes, answer.TLS.PeerCertificates[0].Raw), "node %s", n.name)
	}
	fingerprint := sha256.Sum256([]byte(next.gossipKey))
	require.EqualValues(t, 1, n.metric("drover_gossip_key_primary", fmt.Sprintf(`"%x"`, fingerprint[:4])))
	require.Zero(t, n.metric("drover_reload_failing"))

	unwanted := []string{"no installed keys could decrypt", "skips a step", "PRIVATE KEY"}
	for _, g := range []*generation{old, next} {
		unwanted = slices.AppendSeq(append(unwanted, g.gossipKey), maps.Values(g.tokens))
	}
	log := strings.ToLower(n.log())
	for _, text := range unwanted {
		require.False(t, strings.Contains(log, strings.ToLower(text)), "node %s has logged %q", n.name, text)
	}
}

// requireOldNodesRefused starts a node that has the old gossip key, and then one that has a certificate of the old CA.
func (r *rotation) requireOldNodesRefused(old, next *generation) {
	t, a := r.t, r.nodes[0]
	t.Helper()
	d := r.add("d")
	d.config, d.join = a.config, []string{a.gossip}
	r.mount(d, true, old.certificates(d), trusting(old, next), tokensOf(next), gossipKeysOf(old))
	d.start()
	require.Equal(t, 2, d.awaitEnd())
	require.Contains(t, d.log(), "does not share our gossip key")

	r.volumes[d].write(t, gossipKeysOf(next))
	d.start()
	eventually(t, "node a refuses a certificate of the old CA", func() error {
		if a.metric("drover_transport_refused_total", `reason="tls"`) == 0 {
			return errNotYet
		}
		return nil
	})
}
