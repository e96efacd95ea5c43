package httpapi_test

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/base/reload"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/testkit/certtest"
)

func TestCertificateFiles(t *testing.T) {
	block := func(kind string, der []byte) []byte { return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}) }
	ca := certtest.NewCA(t).Issue(t, certtest.AsCA)
	ec := ca.Issue(t)
	cert, key := ec.CertPEM(), ec.KeyPEM(t)
	sec1, err := x509.MarshalECPrivateKey(ec.Key.(*ecdsa.PrivateKey))
	require.NoError(t, err)
	rsaKey, err := rsa.GenerateKey(rand.Reader, 1024)
	require.NoError(t, err)
	withRSA := ca.Issue(t, func(p *certtest.Pair) { p.Key = rsaKey })
	ed := ca.Issue(t, func(p *certtest.Pair) { _, p.Key, _ = ed25519.GenerateKey(nil) })
	expired := ca.Issue(t, certtest.Expired)
	client := ca.Issue(t, func(p *certtest.Pair) {
		p.Cert.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	})
	chain := slices.Concat(cert, ca.CertPEM())

	for name, tc := range map[string]struct {
		cert, key []byte
		length    int
		err       string
	}{
		"chain":       {chain, key, 2, ""},
		"one file":    {slices.Concat(key, chain), slices.Concat(chain, key), 2, ""},
		"SEC 1":       {cert, slices.Concat(block("EC PARAMETERS", []byte{6}), block("EC PRIVATE KEY", sec1)), 1, ""},
		"PKCS 1":      {withRSA.CertPEM(), block("RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(rsaKey)), 1, ""},
		"Ed25519":     {ed.CertPEM(), ed.KeyPEM(t), 1, ""},
		"expired":     {expired.CertPEM(), expired.KeyPEM(t), 1, ""},
		"swapped":     {key, cert, 0, "http.tls.cert has no certificate"},
		"truncated":   {chain[:len(chain)-100], key, 0, "incomplete certificate"},
		"damaged":     {slices.Concat(cert, block("CERTIFICATE", []byte{1})), key, 0, "certificate 2 of"},
		"CA first":    {slices.Concat(ca.CertPEM(), cert), key, 0, "key of the first certificate"},
		"encrypted":   {cert, block("ENCRYPTED PRIVATE KEY", []byte{1}), 0, "remove the passphrase"},
		"client only": {client.CertPEM(), client.KeyPEM(t), 0, "serverAuth"},
	} {
		files := config.HTTP{TLSCert: certtest.File(t, tc.cert), TLSKey: certtest.File(t, tc.key)}
		pair, err := httpapi.OpenCertificate(nil, files)
		if tc.err != "" {
			require.ErrorContains(t, err, tc.err, name)
			continue
		}
		require.NoError(t, err, name)
		require.Len(t, pair.Get().Certificate, tc.length, name)
	}
}

func TestOnlyAUsablePairReplacesTheCertificate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca := certtest.NewCA(t)
		first := ca.Issue(t)
		files := config.HTTP{TLSCert: certtest.File(t, first.CertPEM()), TLSKey: certtest.File(t, first.KeyPEM(t))}
		w := reload.NewWatcher(slog.New(slog.DiscardHandler))
		pair, err := httpapi.OpenCertificate(w, files)
		require.NoError(t, err)
		go w.Run(t.Context())
		step := func(cert, key, want *certtest.Pair, warning string) {
			t.Helper()
			require.NoError(t, os.WriteFile(files.TLSCert, cert.CertPEM(), 0o600))
			require.NoError(t, os.WriteFile(files.TLSKey, key.KeyPEM(t), 0o600))
			<-time.After(time.Minute + time.Millisecond)
			require.True(t, want.Cert.Equal(pair.Get().Leaf))
			require.Contains(t, strings.Join(w.Warnings(), ""), warning)
		}
		second := ca.Issue(t)
		step(second, first, first, "does not match")
		step(second, second, second, "")
		expired := ca.Issue(t, func(p *certtest.Pair) { p.Cert.NotAfter = time.Now().Add(-time.Hour) })
		step(expired, expired, second, "expired on")
		early := ca.Issue(t, func(p *certtest.Pair) { p.Cert.NotBefore = time.Now().Add(90 * time.Second) })
		step(early, early, second, "not valid before")
		step(early, early, early, "")
	})
}

func TestIntermediateLimitsTheCertificate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		soon, past := time.Now().Add(time.Hour), time.Now().Add(-time.Hour)
		root := certtest.NewCA(t)
		middle := root.Issue(t, certtest.AsCA, func(p *certtest.Pair) { p.Cert.Subject.CommonName = "middle" })
		leaf := middle.Issue(t)
		copyOf := func(ca, by *certtest.Pair, until time.Time) []byte {
			return by.Issue(t, certtest.AsCA, func(p *certtest.Pair) {
				p.Key, p.Cert.Subject, p.Cert.NotAfter = ca.Key, ca.Cert.Subject, until
			}).CertPEM()
		}
		for name, tc := range map[string]struct {
			leaf *certtest.Pair
			rest []byte
			want time.Time
		}{
			"expiring":     {leaf, copyOf(middle, root, soon), soon},
			"also renewed": {leaf, slices.Concat(copyOf(middle, root, past), middle.CertPEM()), leaf.Cert.NotAfter},
			"cross-signed": {leaf, slices.Concat(middle.CertPEM(), copyOf(root, leaf, past)), leaf.Cert.NotAfter},
			"old root":     {root.Issue(t), copyOf(root, nil, past), leaf.Cert.NotAfter},
		} {
			cert := certtest.File(t, slices.Concat(tc.leaf.CertPEM(), tc.rest))
			files := config.HTTP{TLSCert: cert, TLSKey: certtest.File(t, tc.leaf.KeyPEM(t))}
			pair, err := httpapi.OpenCertificate(nil, files)
			require.NoError(t, err, name)
			require.WithinDuration(t, tc.want, httpapi.CertificateValidity(pair.Get()).NotAfter, 0, name)
		}

		files := config.HTTP{TLSCert: certtest.File(t, leaf.CertPEM()), TLSKey: certtest.File(t, leaf.KeyPEM(t))}
		w := reload.NewWatcher(slog.New(slog.DiscardHandler))
		pair, err := httpapi.OpenCertificate(w, files)
		require.NoError(t, err)
		go w.Run(t.Context())
		stale := slices.Concat(leaf.CertPEM(), copyOf(middle, root, past))
		require.NoError(t, os.WriteFile(files.TLSCert, stale, 0o600))
		<-time.After(time.Minute + time.Millisecond)
		require.Len(t, pair.Get().Certificate, 1)
		require.Contains(t, strings.Join(w.Warnings(), ""), `intermediate certificate "CN=middle" in http.tls.cert`)
	})
}

func TestNameWarning(t *testing.T) {
	cert := certtest.NewCA(t).Issue(t, func(p *certtest.Pair) { p.Cert.DNSNames = []string{"*.example.com"} }).Cert
	require.Empty(t, httpapi.NameWarning(cert, "127.0.0.1:8080"))
	require.Empty(t, httpapi.NameWarning(cert, "a.example.com"))
	require.Contains(t, httpapi.NameWarning(cert, "[::1]:8080"),
		`valid for "*.example.com", "127.0.0.1", not for the advertised host "::1"`)
}

func TestRenewalMustKeepItsIntermediate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// Go cannot verify the signature of an old root on itself. It is no intermediate for that.
		root := (*certtest.Pair)(nil).Issue(t, certtest.AsCA, func(p *certtest.Pair) {
			p.Cert.SignatureAlgorithm = x509.ECDSAWithSHA1
		})
		middle := root.Issue(t, certtest.AsCA, func(p *certtest.Pair) { p.Cert.Subject.CommonName = "middle" })
		leaf := middle.Issue(t)
		both := certtest.File(t, slices.Concat(leaf.CertPEM(), middle.CertPEM(), root.CertPEM(), leaf.KeyPEM(t)))
		w := reload.NewWatcher(slog.New(slog.DiscardHandler))
		_, err := httpapi.OpenCertificate(w, config.HTTP{TLSCert: both, TLSKey: both})
		require.NoError(t, err)
		go w.Run(t.Context())
		renew := func(p *certtest.Pair) string {
			require.NoError(t, os.WriteFile(both, slices.Concat(p.CertPEM(), p.KeyPEM(t)), 0o600))
			<-time.After(time.Minute + time.Millisecond)
			return strings.Join(w.Warnings(), "")
		}
		require.Contains(t, renew(middle.Issue(t)), `no longer has its intermediate certificate "CN=middle"`)
		require.Empty(t, renew(root.Issue(t)))
	})
}
