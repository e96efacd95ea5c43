package httpapi

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/base/reload"
	"github.com/droverhq/drover/internal/config"
)

// OpenCertificate loads http.tls.cert and http.tls.key. A certificate outside its validity period never replaces
// another, but it is accepted at first: the node has other work than its API, and takes a renewal without a restart.
func OpenCertificate(w *reload.Watcher, c config.HTTP) (*reload.Value[*tls.Certificate], error) {
	loaded := false
	return reload.Open(w, "http.tls", []string{c.TLSCert, c.TLSKey}, func(files [][]byte) (*tls.Certificate, error) {
		pair, err := parseCertificate(files[0], files[1])
		if err != nil {
			return nil, err
		}
		switch now, from, until := time.Now(), pair.Leaf.NotBefore, pair.Leaf.NotAfter; {
		case loaded && now.After(until):
			return nil, fmt.Errorf("http.tls.cert expired on %s: renew it", until.Format(time.RFC3339))
		case loaded && now.Before(from):
			return nil, fmt.Errorf("http.tls.cert is not valid before %s: wait, or check the clock",
				from.Format(time.RFC3339))
		}
		loaded = true
		return pair, nil
	})
}

// parseCertificate is tls.X509KeyPair, which ignores damage after the first certificate, with more checks.
func parseCertificate(certPEM, keyPEM []byte) (*tls.Certificate, error) {
	var chain []*x509.Certificate
	for block, rest := pem.Decode(certPEM); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("certificate %d of http.tls.cert is invalid: %w", len(chain)+1, err)
		}
		chain = append(chain, cert)
	}
	switch {
	case bytes.Count(certPEM, []byte("-----BEGIN CERTIFICATE-----")) > len(chain):
		return nil, errors.New("http.tls.cert has an incomplete certificate: copy the file again")
	case len(chain) == 0:
		return nil, errors.New("http.tls.cert has no certificate: want PEM, with the server's certificate first")
	case !allowsServers(chain[0]):
		return nil, errors.New("http.tls.cert is not for servers: issue it with the extended key usage serverAuth")
	case bytes.Contains(keyPEM, []byte("BEGIN ENCRYPTED")), bytes.Contains(keyPEM, []byte("4,ENCRYPTED")):
		return nil, errors.New("http.tls.key is encrypted: remove the passphrase with 'openssl pkey'")
	}
	pair, err := tls.X509KeyPair(certPEM, keyPEM)
	if err != nil {
		return nil, fmt.Errorf("http.tls.key must be the PEM key of the first certificate in http.tls.cert: %w", err)
	}
	pair.Leaf = chain[0]
	return &pair, nil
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
		"this node: add that name to the certificate, or set http.advertise", CertificateNames(cert), host)
}

// CertificateNames lists the host names and IP addresses for which cert is valid, quoted.
func CertificateNames(cert *x509.Certificate) string {
	var names []string
	for _, name := range cert.DNSNames {
		names = append(names, quote(name))
	}
	for _, ip := range cert.IPAddresses {
		names = append(names, quote(ip.String()))
	}
	const most = 8
	switch {
	case len(names) == 0:
		return "no host (it has no subject alternative name)"
	case len(names) > most:
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}
