package cli

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/net/reach"
	"github.com/droverhq/drover/internal/testkit/certtest"
)

// TestHTTPS runs testdata/https.txtar. GOOD, EXPIRED and MISNAMED are the addresses of nodes with such certificates
// from ca.pem, which are also in GOOD.pem and so on, with their keys.
func TestHTTPS(t *testing.T) {
	ca := certtest.NewCA(t)
	misnamed := func(p *certtest.Pair) { p.Cert.IPAddresses, p.Cert.DNSNames = nil, []string{"a.example.org"} }
	setup := func(env *testscript.Env) error {
		env.Setenv("XDG_CACHE_HOME", os.Getenv("XDG_CACHE_HOME"))
		require.NoError(t, os.WriteFile(filepath.Join(env.WorkDir, "ca.pem"), ca.CertPEM(), 0o600))
		for name, pair := range map[string]*certtest.Pair{
			"GOOD": ca.Issue(t), "EXPIRED": ca.Issue(t, certtest.Expired), "MISNAMED": ca.Issue(t, misnamed),
		} {
			both := append(pair.CertPEM(), pair.KeyPEM(t)...)
			require.NoError(t, os.WriteFile(filepath.Join(env.WorkDir, name+".pem"), both, 0o600))
			s := httpapi.New(config.Default().HTTP, &httpapitest.Node{}, "v1", slog.New(slog.DiscardHandler))
			s.Certificate = func() *tls.Certificate { return pair.TLS() }
			l, err := httpapi.Listen(t.Context(), reach.OS, "127.0.0.1:0")
			require.NoError(t, err)
			go s.Serve(l)
			env.Defer(func() { s.Shutdown(context.Background()) })
			env.Setenv(name, l.Addr().String())
		}
		return startNodes(env)
	}
	files := []string{"testdata/https.txtar"}
	testscript.Run(t, testscript.Params{Files: files, RequireExplicitExec: true, Setup: setup})
}

// On a node's own machine, commands accept a certificate for localhost, and ready needs no CA.
func TestHTTPSAtTheDefaultAddress(t *testing.T) {
	ca := certtest.NewCA(t)
	pair := ca.Issue(t, func(p *certtest.Pair) { p.Cert.IPAddresses, p.Cert.DNSNames = nil, []string{"localhost"} })
	s := httpapi.New(config.Default().HTTP, &httpapitest.Node{}, "v1", slog.New(slog.DiscardHandler))
	s.Certificate = func() *tls.Certificate { return pair.TLS() }
	l, err := httpapi.Listen(t.Context(), reach.OS, "127.0.0.1:0")
	require.NoError(t, err)
	go s.Serve(l)
	defer s.Shutdown(context.Background())

	c, err := client.New(l.Addr().String(), "")
	require.NoError(t, err)
	v, _, err := probeReady(t.Context(), c, c.Address())
	require.NoError(t, err)
	require.True(t, v.Ready)

	c, err = client.New("https://"+l.Addr().String(), "")
	require.NoError(t, err)
	roots := x509.NewCertPool()
	c.Trust(roots)
	_, err = client.Get(t.Context(), c, spec.Ready)
	require.ErrorContains(t, err, "unknown authority")
	roots.AppendCertsFromPEM(ca.CertPEM())
	c.Trust(roots)
	_, err = client.Get(t.Context(), c, spec.Ready)
	require.NoError(t, err)
}
