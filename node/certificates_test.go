package node

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/reload"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/net/pki"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

func newCA(t *testing.T, name string) *pki.Authority {
	ca, _, err := pki.NewAuthority(name, time.Now().Add(-2*pki.NodeValidity))
	require.NoError(t, err)
	return ca
}

func issueFor(t *testing.T, ca *pki.Authority, c *Config, at time.Time) pki.Pair {
	pair, err := ca.Issue(pki.Identity{Cluster: c.Cluster, Node: sharding.NodeID(c.Name), Roles: c.Roles}, nil, at)
	require.NoError(t, err)
	return pair
}

// mountTLS replaces the files of [tls] by swapping a symbolic link, as Kubernetes does.
func mountTLS(t *testing.T, c *Config, own pki.Pair, trust ...*pki.Authority) {
	if !c.TLS.Enabled() {
		dir := filepath.Join(t.TempDir(), "data")
		c.TLS = config.TLS{CA: dir + "/ca.crt", Cert: dir + "/tls.crt", Key: dir + "/tls.key"}
	}
	var bundle []byte
	for _, ca := range trust {
		bundle = append(bundle, ca.Certificate()...)
	}
	next, link := t.TempDir(), filepath.Dir(c.TLS.CA)
	for name, content := range map[string][]byte{"ca.crt": bundle, "tls.crt": own.Cert, "tls.key": own.Key} {
		require.NoError(t, os.WriteFile(filepath.Join(next, name), content, 0o600))
	}
	require.NoError(t, os.Symlink(next, link+".new"))
	require.NoError(t, os.Rename(link+".new", link))
}

// usesFiles waits until the node uses what its files hold.
func (m *member) usesFiles(t *testing.T) {
	t.Helper()
	want, err := pki.Load(m.cfg.TLS.CA, m.cfg.TLS.Cert, m.cfg.TLS.Key, time.Now())
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		got := m.credentials.Load()
		return got.Authorities.Equal(want.Authorities) && got.Certificate.Leaf.Equal(want.Certificate.Leaf)
	}, patience, poll)
}

func (m *member) warnsOf(t *testing.T, text string) {
	t.Helper()
	require.Eventually(t, func() bool {
		return slices.ContainsFunc(m.admin.Ready().Warnings, func(w string) bool { return strings.Contains(w, text) })
	}, patience, poll, text)
}

// A node whose certificate is rejected, or that rejects its peer's, waits. Rotating to a common CA lets it join.
func TestRejectedCertificateEndsNoNode(t *testing.T) {
	bubble.Test(t, testRejectedCertificateEndsNoNode)
}

func testRejectedCertificateEndsNoNode(t *testing.T) {
	f := newFleet(t)
	ours, theirs := newCA(t, "ours"), newCA(t, "theirs")
	ca, cx := f.config("a"), f.config("x")
	mountTLS(t, ca, issueFor(t, ours, ca, time.Now()), ours)
	own := issueFor(t, theirs, cx, time.Now())
	mountTLS(t, cx, own, theirs)
	a := f.start(ca)
	f.settled()
	x := f.start(cx)
	x.warnsOf(t, `cannot connect to node "a": the peer's certificate (subject "CN=a,O=Drover"`)
	mountTLS(t, cx, own, theirs, ours)
	x.warnsOf(t, `cannot connect to node "a": the peer rejects this node's certificate, which is valid here`)
	mountTLS(t, cx, issueFor(t, ours, cx, time.Now()), ours)
	f.settled()
	require.Eventually(t, func() bool { return len(x.membership.Joiner.Warnings()) == 0 }, patience, poll)
	assert.True(t, a.admin.Ready().Ready)
}

func TestWrongRenewalIsNotTaken(t *testing.T) { bubble.Test(t, testWrongRenewalIsNotTaken) }

func testWrongRenewalIsNotTaken(t *testing.T) {
	f := newFleet(t)
	old, next := newCA(t, "old"), newCA(t, "next")
	c := f.config("a")
	mountTLS(t, c, issueFor(t, old, c, time.Now().Add(24*time.Hour-pki.NodeValidity)), old)
	a := f.start(c)
	first := a.credentials.Load()
	expiry := func(c *pki.Credentials) string {
		return fmt.Sprintf(`drover_certificate_expiry_timestamp_seconds{certificate="node"} %g`,
			float64(c.Certificate.Leaf.NotAfter.Unix()))
	}
	a.warnsOf(t, "the node certificate (tls.cert) expires soon")

	mountTLS(t, c, issueFor(t, old, f.config("b"), time.Now()), old, next)
	a.warnsOf(t, `tls.cert is for node "b", this node is "a"`)
	assert.Contains(t, scrape(t, a.addr.HTTP), expiry(first))
	assert.False(t, a.credentials.Load().Authorities.Equal(first.Authorities), "the bundle applies all the same")

	mountTLS(t, c, issueFor(t, next, c, time.Now()), next)
	a.usesFiles(t)
	page := scrape(t, a.addr.HTTP)
	assert.Contains(t, page, expiry(a.credentials.Load()))
	assert.Regexp(t, `drover_tls_ca_in_use\{fingerprint="\w{8}",subject=".*CN=next,O=Drover"\} 1`, page)
	assert.NotContains(t, page, "CN=old")
	assert.Contains(t, page, `drover_certificate_start_timestamp_seconds{certificate="ca"}`)
	require.Eventually(t, func() bool { return len(a.admin.Ready().Warnings) == 0 }, patience, poll)
	assert.True(t, a.log.contains("a certificate needs renewal"))
}

// The issuer's clock may be ahead. The files do not change again, so the node must retry by itself.
func TestEarlyRenewalIsTakenOnceValid(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ca, c := newCA(t, "ours"), &Config{Cluster: "test", Name: "a"}
		mountTLS(t, c, issueFor(t, ca, c, time.Now()), ca)
		w := reload.NewWatcher(slog.New(slog.DiscardHandler))
		creds, err := reload.Open(w, "tls", []string{c.TLS.CA, c.TLS.Cert, c.TLS.Key}, (&Node{cfg: c}).parseCredentials)
		require.NoError(t, err)
		first := creds.Get()
		go w.Run(t.Context())

		mountTLS(t, c, issueFor(t, ca, c, time.Now().Add(5*time.Minute+15*time.Second)), ca) // backdated by 5 minutes
		<-time.After(10 * time.Second)
		assert.Same(t, first, creds.Get())
		assert.Contains(t, strings.Join(w.Warnings(), ""), "it is not yet valid")
		<-time.After(10 * time.Second)
		assert.True(t, creds.Get().Certificate.Leaf.NotBefore.After(first.Certificate.Leaf.NotBefore))
		assert.Empty(t, w.Warnings())
	})
}
