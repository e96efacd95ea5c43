package client

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/droverhq/drover/internal/api/wire"
)

// Trust makes the client verify an https address with these CAs instead of the system's. Call it before any request.
func (c *Client) Trust(roots *x509.CertPool) {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.TLSClientConfig = &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
	c.http.Transport = transport
}

// SetTransport replaces how requests are sent. Call it before any request.
func (c *Client) SetTransport(t http.RoundTripper) { c.http.Transport = t }

// explainTLS returns the cause and the next step of a failed handshake, or nothing for another error.
func explainTLS(address string, err error) (cause, hint string) {
	if errors.Is(err, http.ErrSchemeMismatch) {
		return address + " serves plain HTTP, not HTTPS",
			"begin the address with http://, or set http.tls.cert and http.tls.key on the node"
	}
	failed, ok := errors.AsType[*tls.CertificateVerificationError](err)
	if !ok {
		return "", ""
	}
	subject := "the certificate of " + address
	if e, ok := errors.AsType[x509.HostnameError](err); ok {
		return fmt.Sprintf("%s is valid for %s, not for %q", subject, wire.CertificateNames(e.Certificate), e.Host),
			"use a name of the certificate in --address or DROVER_ADDRESS, or issue one with this name"
	}
	if e, ok := errors.AsType[x509.CertificateInvalidError](err); ok && e.Reason == x509.Expired {
		renew := "renew http.tls.cert; the node reloads it without a restart"
		if !e.Cert.Equal(failed.UnverifiedCertificates[0]) {
			subject, renew = "a CA certificate of "+address, "renew the CA, in --ca-file or in http.tls.cert"
		}
		if time.Now().Before(e.Cert.NotBefore) {
			return subject + " is not valid before " + e.Cert.NotBefore.UTC().Format(time.RFC3339),
				"check the clock of this machine"
		}
		return subject + " expired on " + e.Cert.NotAfter.UTC().Format(time.RFC3339), renew
	}
	const nameCA = "name the PEM file of its CA with --ca-file or DROVER_CA_FILE"
	if e, ok := errors.AsType[x509.UnknownAuthorityError](err); ok && e.Cert != nil {
		return fmt.Sprintf("%s is signed by an unknown authority, %q", subject, e.Cert.Issuer.String()),
			nameCA + "; intermediate certificates belong in the node's http.tls.cert"
	}
	return subject + " is not trusted: " + Printable(failed.Err.Error()), nameCA
}
