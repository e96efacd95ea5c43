// Package certtest issues certificates for tests of HTTPS.
package certtest

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Pair is a certificate with its key.
type Pair struct {
	Cert *x509.Certificate
	Key  crypto.Signer
}

// NewCA returns a root CA.
func NewCA(t testing.TB) *Pair { return (*Pair)(nil).Issue(t, AsCA) }

// AsCA makes Issue return a CA.
func AsCA(p *Pair) {
	p.Cert.Subject.CommonName = "test CA"
	p.Cert.IsCA, p.Cert.BasicConstraintsValid, p.Cert.KeyUsage = true, true, x509.KeyUsageCertSign
}

// Expired makes Issue return a certificate that expired at the start of 2001.
func Expired(p *Pair) { p.Cert.NotAfter = time.Date(2001, 1, 1, 0, 0, 0, 0, time.UTC) }

// Issue returns a certificate for 127.0.0.1, after the changes to its template and key. A nil CA self-signs it.
func (ca *Pair) Issue(t testing.TB, changes ...func(*Pair)) *Pair {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	p := &Pair{Key: key, Cert: &x509.Certificate{
		Subject:     pkix.Name{CommonName: "test server"},
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore:   time.Date(1999, 1, 1, 0, 0, 0, 0, time.UTC), // the clock of testing/synctest starts in 2000
		NotAfter:    time.Now().AddDate(1, 0, 0),
	}}
	for _, change := range changes {
		change(p)
	}
	if ca == nil {
		ca = p
	}
	der, err := x509.CreateCertificate(rand.Reader, p.Cert, ca.Cert, p.Key.Public(), ca.Key)
	require.NoError(t, err)
	p.Cert, err = x509.ParseCertificate(der)
	require.NoError(t, err)
	return p
}

// CertPEM encodes the certificate.
func (p *Pair) CertPEM() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: p.Cert.Raw})
}

// KeyPEM encodes the key as PKCS #8.
func (p *Pair) KeyPEM(t testing.TB) []byte {
	t.Helper()
	der, err := x509.MarshalPKCS8PrivateKey(p.Key)
	require.NoError(t, err)
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
}

// TLS returns the pair for a server.
func (p *Pair) TLS() *tls.Certificate {
	return &tls.Certificate{Certificate: [][]byte{p.Cert.Raw}, PrivateKey: p.Key, Leaf: p.Cert}
}

// Trust returns the configuration of a client of 127.0.0.1 that trusts only this CA.
func (ca *Pair) Trust() *tls.Config {
	pool := x509.NewCertPool()
	pool.AddCert(ca.Cert)
	return &tls.Config{RootCAs: pool, ServerName: "127.0.0.1"}
}

// File writes a temporary file and returns its path.
func File(t testing.TB, content []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file.pem")
	require.NoError(t, os.WriteFile(path, content, 0o600))
	return path
}
