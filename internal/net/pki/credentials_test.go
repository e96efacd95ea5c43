package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const day = 24 * time.Hour

var nodeA = Identity{Cluster: "c", Node: "a", Roles: []string{"compute"}}

func encode(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}

func newKey(t *testing.T) *ecdsa.PrivateKey {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	return key
}

// signed makes a certificate as another issuer would: a CA if it has a name, else one for nodeA. A nil parent signs it
// with its own key.
func signed(t *testing.T, name string, key crypto.Signer, parent *Authority, from, until time.Time) *Authority {
	template := &x509.Certificate{SerialNumber: serial(), NotBefore: from, NotAfter: until}
	if name == "" {
		template.URIs = []*url.URL{nodeA.URI()}
	} else {
		template.Subject, template.IsCA, template.BasicConstraintsValid = subject(name), true, true
	}
	if parent == nil {
		parent = &Authority{cert: template, key: key}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent.cert, key.Public(), parent.key)
	require.NoError(t, err)
	cert, err := x509.ParseCertificate(der)
	require.NoError(t, err)
	return &Authority{cert: cert, key: key, pem: encode("CERTIFICATE", der)}
}

func TestChainsAndKeyFormats(t *testing.T) {
	now := time.Now().UTC().Truncate(time.Second)
	root := signed(t, "root", newKey(t), nil, now, now.Add(900*day))
	unused := signed(t, "unused", newKey(t), nil, now.Add(-9*day), now.Add(-day))
	middle := signed(t, "middle", newKey(t), root, now, now.Add(50*day))
	bundle := slices.Concat(unused.pem, root.pem)

	ec := newKey(t)
	sec1, err := x509.MarshalECPrivateKey(ec)
	require.NoError(t, err)
	pkcs8, err := x509.MarshalPKCS8PrivateKey(ec)
	require.NoError(t, err)
	rs, err := rsa.GenerateKey(rand.Reader, 1024)
	require.NoError(t, err)
	for kind, key := range map[string]struct {
		crypto.Signer
		der []byte
	}{
		"EC PRIVATE KEY": {ec, sec1}, "PRIVATE KEY": {ec, pkcs8},
		"RSA PRIVATE KEY": {rs, x509.MarshalPKCS1PrivateKey(rs)},
	} {
		leaf := signed(t, "", key.Signer, middle, now, now.Add(90*day))
		own := Pair{Cert: slices.Concat(leaf.pem, middle.pem), Key: encode(kind, key.der)}
		creds, err := Parse(bundle, own, now)
		require.NoError(t, err, kind)
		assert.Equal(t, []Validity{{NameNode, now, now.Add(90 * day)}, {NameCA, now, now.Add(50 * day)}},
			creds.Validities())

		_, err = Parse(bundle, own, now.Add(60*day))
		assert.ErrorContains(t, err, `tls.cert: its CA "CN=middle,O=Drover" expired at `+FormatTime(now.Add(50*day)))
		_, err = Parse(bundle, own, now.Add(-time.Minute))
		assert.ErrorContains(t, err, "tls.cert: it is not yet valid")
	}
}

func TestOwnCertificateFaults(t *testing.T) {
	bom := []byte("\uFEFF")
	now := time.Now()
	root := signed(t, "root", newKey(t), nil, now.Add(-day), now.Add(day))
	middle := signed(t, "middle", newKey(t), root, now.Add(-day), now.Add(day))
	pair := func(key *ecdsa.PrivateKey, parent *Authority, usages ...x509.ExtKeyUsage) Pair {
		template := *signed(t, "", key, parent, now.Add(-day), now.Add(day)).cert
		template.ExtKeyUsage = usages
		cert, err := x509.CreateCertificate(rand.Reader, &template, parent.cert, key.Public(), parent.key)
		require.NoError(t, err)
		der, err := x509.MarshalPKCS8PrivateKey(key)
		require.NoError(t, err)
		return Pair{Cert: encode("CERTIFICATE", cert), Key: encode("PRIVATE KEY", der)}
	}
	p224, err := ecdsa.GenerateKey(elliptic.P224(), rand.Reader)
	require.NoError(t, err)
	good := pair(newKey(t), middle)
	for want, own := range map[string]Pair{
		"tls.key is encrypted":             {Cert: good.Cert, Key: encode("ENCRYPTED PRIVATE KEY", []byte{1})},
		"key of the first certificate":     {Cert: slices.Concat(middle.pem, good.Cert), Key: good.Key},
		"tls.cert has an incomplete":       {Cert: slices.Concat(good.Cert, middle.pem[:200]), Key: good.Key},
		"append the intermediate":          good,
		"P-224, which TLS cannot use":      pair(p224, root),
		"usages serverAuth and clientAuth": pair(newKey(t), root, x509.ExtKeyUsageServerAuth),
	} {
		_, err := Parse(root.pem, own, now)
		assert.ErrorContains(t, err, want)
	}
	marked := Pair{Cert: slices.Concat(bom, good.Cert, bom, middle.pem), Key: slices.Concat(bom, good.Key)}
	_, err = Parse(slices.Concat(bom, root.pem), marked, now)
	assert.NoError(t, err, "byte order marks")
}

func TestShortRSAKeyIsRejected(t *testing.T) {
	key := &rsa.PublicKey{N: new(big.Int).Lsh(big.NewInt(1), 511)}
	assert.Equal(t, "RSA of 512 bits", unusableKey(key))
}

func TestWithBundle(t *testing.T) {
	now := time.Now()
	old, _, err := NewAuthority("old", now)
	require.NoError(t, err)
	next, _, err := NewAuthority("next", now)
	require.NoError(t, err)
	_, own := issue(t, old, nodeA, now)
	peer, _ := issue(t, next, nodeA, now)
	creds, err := Parse(old.pem, own, now)
	require.NoError(t, err)
	both := slices.Concat(old.pem, next.pem)

	for _, at := range []time.Time{now, now.Add(2 * NodeValidity)} { // an expired certificate does not block a bundle
		wider, err := creds.WithBundle(both, at)
		require.NoError(t, err)
		_, err = wider.Verify([]*x509.Certificate{peer}, x509.ExtKeyUsageClientAuth, now)
		assert.NoError(t, err)
	}
	_, err = creds.WithBundle(next.pem, now)
	assert.ErrorContains(t, err, "tls.ca lacks "+creds.CAs()[0].String())
	_, err = creds.WithBundle(both[:len(both)-100], now)
	assert.ErrorContains(t, err, "incomplete")
}

// A CA that is skipped would count as removed, which closes the connections of its nodes.
func TestDamagedBundleIsRejected(t *testing.T) {
	authority := func() string {
		_, pair, err := NewAuthority("test", time.Now())
		require.NoError(t, err)
		return string(pair.Cert)
	}
	a, b, c := authority(), authority(), authority()
	for name, bundle := range map[string]string{
		"cut in the last line": a + b[:len(b)-10],
		"cut, then appended":   a + b[:len(b)/2] + "\n" + c,
		"no line break":        a + strings.TrimSpace(b) + c,
		"only a joined line":   strings.TrimSpace(a) + b,
		"indented":             a + strings.ReplaceAll("\n"+b, "\n", "\n  "),
	} {
		_, err := parseBundle([]byte(bundle))
		assert.ErrorContains(t, err, "incomplete", name)
	}
	for name, bundle := range map[string]string{
		"commented out":     a + strings.ReplaceAll("\n"+b, "\n", "\n# "),
		"Windows line ends": strings.ReplaceAll(a+b, "\n", "\r\n"),
		"text and repeats":  "old:\n" + a + a + "new:\n" + strings.TrimSpace(b),
	} {
		_, err := parseBundle([]byte(bundle))
		assert.NoError(t, err, name)
	}
}

func TestWarning(t *testing.T) {
	start := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, tc := range []struct {
		lifetime, age time.Duration
		want          string
	}{
		{day, 17 * time.Hour, ""},
		{day, 19 * time.Hour, "expires soon (2030-01-02T00:00:00Z)"},
		{day, 25 * time.Hour, "has expired (2030-01-02T00:00:00Z)"},
		{90 * day, 61 * day, ""},
		{365 * day, 334 * day, ""},
		{365 * day, 336 * day, "expires soon"},
	} {
		got := Validity{NameNode, start, start.Add(tc.lifetime)}.Warning(start.Add(tc.age))
		assert.Equal(t, tc.want == "", got == "", "%+v", tc)
		assert.Contains(t, got, tc.want)
	}
}

func TestHTTPCertificateIsNoIdentity(t *testing.T) {
	now := time.Now()
	ca, _, err := NewAuthority("test", now)
	require.NoError(t, err)
	_, own := issue(t, ca, nodeA, now)
	creds, err := Parse(ca.pem, own, now)
	require.NoError(t, err)
	pair, err := ca.IssueHTTP([]string{"a.example.org", "::1"}, now)
	require.NoError(t, err)
	block, _ := pem.Decode(pair.Cert)
	cert, err := x509.ParseCertificate(block.Bytes)
	require.NoError(t, err)
	for _, host := range []string{"a.example.org", "::1"} {
		_, err = cert.Verify(x509.VerifyOptions{Roots: creds.Authorities, DNSName: host})
		assert.NoError(t, err)
	}
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		_, err = creds.Verify([]*x509.Certificate{cert}, usage, now)
		assert.Error(t, err)
	}
}

func TestEachStepOfARotationIsVisible(t *testing.T) {
	now := time.Now()
	old, _, err := NewAuthority("same", now)
	require.NoError(t, err)
	next, _, err := NewAuthority("same", now)
	require.NoError(t, err)
	assert.NotEqual(t, old.cert.Subject.String(), next.cert.Subject.String())
	inUse := func(c *Credentials, err error) (list []bool) {
		require.NoError(t, err)
		for _, ca := range c.CAs() {
			list = append(list, ca.InUse)
		}
		return list
	}
	_, own := issue(t, old, nodeA, now)
	_, renewed := issue(t, next, nodeA, now)
	creds, err := Parse(old.pem, own, now)
	require.NoError(t, err)
	both := slices.Concat(old.pem, next.pem, next.pem)
	assert.Equal(t, []bool{true, false}, inUse(creds.WithBundle(both, now)))
	assert.Equal(t, []bool{false, true}, inUse(Parse(both, renewed, now)))
	assert.Equal(t, []bool{true}, inUse(Parse(next.pem, renewed, now)))
	_, err = Parse(next.pem, own, now)
	assert.ErrorContains(t, err, old.cert.Subject.String()+`"; renew it if that CA was retired`)
}
