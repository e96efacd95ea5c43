package pki

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/base/cafile"
)

// Credentials are what a node needs for mutual TLS: its own certificate and the CAs that it trusts. They are immutable.
type Credentials struct {
	Identity    Identity
	Certificate tls.Certificate
	Authorities *x509.CertPool

	cas      []CA
	issuer   *x509.Certificate // the CA above Certificate that expires first
	verified time.Time         // a time at which Certificate was valid
}

// Parse reads the PEM contents of [tls] ca, cert and key, and checks that they fit: the certificate is one of a node,
// is signed by one of the authorities, and is valid at now. Several authorities may stand in ca, so that they rotate.
func Parse(ca []byte, own Pair, now time.Time) (*Credentials, error) {
	pool, err := parseBundle(ca)
	if err != nil {
		return nil, err
	}
	both, err := ParsePair("tls", own)
	if err != nil {
		return nil, err
	}
	c, err := newCredentials(both, ca, pool, now)
	if err != nil {
		return nil, fmt.Errorf("tls.cert: %w%s", err, nextStep(err, both.Leaf))
	}
	return c, nil
}

// nextStep returns the remedy, after a colon, for those errors of package x509 that users of other issuers often meet.
func nextStep(err error, leaf *x509.Certificate) string {
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return fmt.Sprintf(": its issuer is %.100q; renew it if that CA was retired, otherwise add its CA to tls.ca, "+
			"or append the intermediate certificates to tls.cert", leaf.Issuer)
	}
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.IncompatibleUsage {
		return ": it and its CAs must allow the extended key usages serverAuth and clientAuth"
	}
	return ""
}

// WithBundle returns the same certificate with other CAs. They must include the certificate's own CA, since peers with
// the same bundle would reject this node. The certificate may have expired meanwhile.
func (c *Credentials) WithBundle(ca []byte, now time.Time) (*Credentials, error) {
	pool, err := parseBundle(ca)
	if err != nil {
		return nil, err
	}
	if pool.Equal(c.Authorities) {
		return c, nil
	}
	for _, at := range []time.Time{now, c.verified} {
		if next, err := newCredentials(c.Certificate, ca, pool, at); err == nil {
			return next, nil
		}
	}
	return nil, fmt.Errorf("tls.ca lacks %s, the CA of the certificate in use: replace tls.cert and tls.key before "+
		"you remove their CA", c.IssuerName())
}

// Validities returns the validity of the certificate, and of the CA in its chain that expires first. Other CAs in the
// bundle are left out: the nodes that depend on them report them.
func (c *Credentials) Validities() []Validity {
	list := []Validity{ValidityOf(NameNode, c.Certificate.Leaf)}
	if c.issuer != nil {
		list = append(list, ValidityOf(NameCA, c.issuer))
	}
	return list
}

// Verify checks the chain that a peer showed, leaf first, for a usage, and reads the peer's identity.
func (c *Credentials) Verify(chain []*x509.Certificate, usage x509.ExtKeyUsage, now time.Time) (Identity, error) {
	if _, err := verify(chain, c.Authorities, usage, now); err != nil {
		return Identity{}, err
	}
	return FromCertificate(chain[0])
}

func parseBundle(ca []byte) (*x509.CertPool, error) {
	ca = cafile.WithoutBOM(ca)
	// A damaged or half-written file must not pass for one from which a CA was removed.
	if skipsCertificate(ca) {
		return nil, errors.New("tls.ca: a certificate is incomplete or damaged: copy the file again, with each " +
			"BEGIN and END marker on its own line, not indented")
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(ca) {
		return nil, errors.New("tls.ca: no PEM certificate in it")
	}
	return pool, nil
}

// skipsCertificate reports whether package pem silently skips a certificate that is not commented out.
func skipsCertificate(bundle []byte) bool {
	skipped := 0
	for line := range bytes.Lines(bundle) {
		if !bytes.HasPrefix(line, []byte("#")) {
			skipped += bytes.Count(line, []byte("-----BEGIN CERTIFICATE-----"))
		}
	}
	for block, rest := pem.Decode(bundle); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			skipped--
		}
	}
	return skipped > 0
}

func newCredentials(own tls.Certificate, bundle []byte, roots *x509.CertPool, at time.Time) (*Credentials, error) {
	chain := []*x509.Certificate{own.Leaf}
	for _, der := range own.Certificate[1:] {
		if cert, err := x509.ParseCertificate(der); err == nil {
			chain = append(chain, cert)
		}
	}
	paths, err := verify(chain, roots, x509.ExtKeyUsageServerAuth, at)
	if err == nil {
		_, err = verify(chain, roots, x509.ExtKeyUsageClientAuth, at)
	}
	if err != nil {
		return nil, err
	}
	c := &Credentials{Certificate: own, Authorities: roots, issuer: limitingIssuer(paths), verified: at}
	c.cas = describeBundle(bundle, paths)
	if c.Identity, err = FromCertificate(own.Leaf); err != nil {
		return nil, err
	}
	return c, nil
}

// limitingIssuer returns the CA whose expiry invalidates the last of the paths from a leaf to a root.
func limitingIssuer(paths [][]*x509.Certificate) *x509.Certificate {
	byExpiry := func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }
	var firsts []*x509.Certificate
	for _, path := range paths {
		if len(path) > 1 { // otherwise the leaf itself is in the bundle
			path = path[1:]
		}
		firsts = append(firsts, slices.MinFunc(path, byExpiry))
	}
	return slices.MaxFunc(firsts, byExpiry)
}

func verify(
	chain []*x509.Certificate, roots *x509.CertPool, usage x509.ExtKeyUsage, at time.Time,
) ([][]*x509.Certificate, error) {
	if len(chain) == 0 {
		return nil, errors.New("there is no certificate")
	}
	intermediates := x509.NewCertPool()
	for _, cert := range chain[1:] {
		intermediates.AddCert(cert)
	}
	paths, err := chain[0].Verify(x509.VerifyOptions{
		Roots: roots, Intermediates: intermediates, CurrentTime: at, KeyUsages: []x509.ExtKeyUsage{usage},
	})
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired {
		return nil, periodError(invalid.Cert, invalid.Cert == chain[0], at)
	}
	return paths, err
}

// periodError replaces the error of package x509, which does not say which certificate it means, and quotes the
// current time, so that no two are equal.
func periodError(cert *x509.Certificate, isLeaf bool, at time.Time) error {
	who := "it"
	if !isLeaf {
		who = fmt.Sprintf("its CA %q", cert.Subject.String())
	}
	if at.Before(cert.NotBefore) {
		return fmt.Errorf("%s is not yet valid (it starts at %s): check the clocks", who, FormatTime(cert.NotBefore))
	}
	return fmt.Errorf("%s expired at %s: renew it", who, FormatTime(cert.NotAfter))
}
