package httpapi

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/api/wire"
	"github.com/droverhq/drover/internal/base/reload"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/net/pki"
)

// OpenCertificate loads http.tls.cert and http.tls.key. A certificate outside its validity period never replaces
// another, but it is accepted at first: the node has other work than its API, and takes a renewal without a restart.
func OpenCertificate(w *reload.Watcher, c config.HTTP) (*reload.Value[*tls.Certificate], error) {
	var previous *tls.Certificate
	return reload.Open(w, "http.tls", []string{c.TLSCert, c.TLSKey}, func(files [][]byte) (*tls.Certificate, error) {
		pair, err := pki.ParsePair("http.tls", pki.Pair{Cert: files[0], Key: files[1]})
		if err != nil {
			return nil, err
		}
		loaded, dropped := previous != nil, droppedIssuer(previous, &pair)
		switch now, leaf, first := time.Now(), pair.Leaf, firstToExpire(&pair); {
		case !allowsServers(leaf):
			return nil, errors.New("http.tls.cert is not for servers: issue it with the extended key usage serverAuth")
		case loaded && now.After(leaf.NotAfter):
			return nil, fmt.Errorf("http.tls.cert expired on %s: renew it", pki.FormatTime(leaf.NotAfter))
		case loaded && now.After(first.NotAfter):
			return nil, fmt.Errorf("the intermediate certificate %q in http.tls.cert expired on %s: replace it",
				first.Subject.String(), pki.FormatTime(first.NotAfter))
		case loaded && now.Before(leaf.NotBefore):
			return nil, fmt.Errorf("http.tls.cert is not valid before %s: wait, or check the clock",
				pki.FormatTime(leaf.NotBefore))
		case dropped != nil:
			return nil, fmt.Errorf("http.tls.cert no longer has its intermediate certificate %q, which clients need: "+
				"append it to the file", dropped.Subject.String())
		}
		previous = &pair
		return &pair, nil
	})
}

// droppedIssuer returns a valid intermediate certificate of previous that signed next, if next comes without any.
func droppedIssuer(previous, next *tls.Certificate) *x509.Certificate {
	if previous == nil || len(next.Certificate) > 1 {
		return nil
	}
	for _, der := range previous.Certificate[1:] {
		cert, err := x509.ParseCertificate(der)
		if err == nil && !bytes.Equal(cert.RawSubject, cert.RawIssuer) && time.Now().Before(cert.NotAfter) &&
			next.Leaf.CheckSignatureFrom(cert) == nil {
			return cert
		}
	}
	return nil
}

// CertificateValidity returns the validity of the certificate, or of its intermediate CA if that expires first.
func CertificateValidity(pair *tls.Certificate) pki.Validity {
	return pki.ValidityOf(pki.NameHTTP, firstToExpire(pair))
}

// firstToExpire returns the leaf, or the intermediate certificate that issued it. Roots and certificates further up
// are left out: clients often have another path, such as around an expired cross-signature.
func firstToExpire(pair *tls.Certificate) *x509.Certificate {
	var issuer *x509.Certificate
	for _, der := range pair.Certificate[1:] {
		cert, err := x509.ParseCertificate(der)
		if err != nil || !bytes.Equal(cert.RawSubject, pair.Leaf.RawIssuer) ||
			bytes.Equal(cert.RawSubject, cert.RawIssuer) {
			continue
		}
		if issuer == nil || cert.NotAfter.After(issuer.NotAfter) {
			issuer = cert
		}
	}
	if issuer != nil && issuer.NotAfter.Before(pair.Leaf.NotAfter) {
		return issuer
	}
	return pair.Leaf
}

func allowsServers(cert *x509.Certificate) bool {
	usages := cert.ExtKeyUsage
	return len(usages)+len(cert.UnknownExtKeyUsage) == 0 ||
		slices.Contains(usages, x509.ExtKeyUsageServerAuth) || slices.Contains(usages, x509.ExtKeyUsageAny)
}

// NameWarning returns a warning if clients that route would reject cert at the advertised address, and otherwise "".
func NameWarning(cert *x509.Certificate, advertised string) string {
	host := hostOf(advertised)
	if cert.VerifyHostname(host) == nil {
		return ""
	}
	return fmt.Sprintf("http.tls.cert is valid for %s, not for the advertised host %q, so clients cannot route to "+
		"this node: add that name to the certificate, or set http.advertise", wire.CertificateNames(cert), host)
}
