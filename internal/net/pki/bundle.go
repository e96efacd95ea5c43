package pki

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/base/cafile"
)

// CA describes a certificate in tls.ca.
type CA struct {
	Subject     string
	Fingerprint string // the first 8 hexadecimal digits of its SHA-256 hash
	InUse       bool   // the node's own certificate depends on it
}

// String names the CA in messages.
func (ca CA) String() string {
	return fmt.Sprintf("%.100q (fingerprint %s)", ca.Subject, ca.Fingerprint)
}

// CAs returns the trusted CAs, in the order of tls.ca.
func (c *Credentials) CAs() []CA { return slices.Clone(c.cas) }

// IssuerName names the trusted CA on which the node's own certificate depends.
func (c *Credentials) IssuerName() string {
	if i := slices.IndexFunc(c.cas, func(ca CA) bool { return ca.InUse }); i >= 0 {
		return c.cas[i].String()
	}
	return fmt.Sprintf("%.100q", c.Certificate.Leaf.Issuer)
}

// describeBundle lists the certificates of a bundle once each, given the verified paths of the node's own.
func describeBundle(bundle []byte, paths [][]*x509.Certificate) (cas []CA) {
	for block, rest := pem.Decode(cafile.WithoutBOM(bundle)); block != nil; block, rest = pem.Decode(rest) {
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil || block.Type != "CERTIFICATE" || len(block.Headers) > 0 { // as x509.CertPool skips them
			continue
		}
		sum := sha256.Sum256(cert.Raw)
		ca := CA{
			Subject: strings.ToValidUTF8(cert.Subject.String(), "?"), Fingerprint: hex.EncodeToString(sum[:4]),
			InUse: slices.ContainsFunc(paths, func(p []*x509.Certificate) bool { return p[len(p)-1].Equal(cert) }),
		}
		if !slices.Contains(cas, ca) {
			cas = append(cas, ca)
		}
	}
	return cas
}
