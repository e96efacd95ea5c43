package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/api/wire"
)

// Trust makes the client verify an https address with these CAs instead of the system's. Call it before any request.
func (c *Client) Trust(roots *x509.CertPool) {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.TLSClientConfig = &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
	transport.DialTLSContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
		defer cancel()
		dialer := tls.Dialer{Config: transport.TLSClientConfig.Clone()}
		conn, err := dialer.DialContext(ctx, network, address)
		// The default address is 127.0.0.1, and certificates usually name that as localhost.
		e, misnamed := errors.AsType[x509.HostnameError](err)
		if misnamed && net.ParseIP(e.Host).IsLoopback() && e.Certificate.VerifyHostname("localhost") == nil {
			dialer.Config.ServerName = "localhost"
			return dialer.DialContext(ctx, network, address)
		}
		return conn, err
	}
	c.http.Transport = transport
}

// LocalProbe returns a client for the readiness of a node on this machine that has turned out to serve HTTPS. Like the
// probes of Kubernetes it verifies no certificate, so it has no token.
func (c *Client) LocalProbe() *Client {
	probe := &Client{base: strings.Replace(c.base, "http://", "https://", 1), http: new(*c.http)}
	probe.SetTransport(&http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}) //nolint:gosec // above
	return probe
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
