package pki

import (
	"crypto/x509"
	"fmt"
	"time"
)

// Certificate names, as in the metrics' label.
const (
	NameNode = "node"
	NameCA   = "ca"
	NameHTTP = "http"
)

// maxNotice is the longest time before its expiry for which a certificate causes a warning.
const maxNotice = 30 * 24 * time.Hour

// Validity is the validity period of a certificate that a node uses.
type Validity struct {
	Name                string // NameNode, NameCA or NameHTTP
	NotBefore, NotAfter time.Time
}

// ValidityOf returns the validity period of a certificate.
func ValidityOf(name string, cert *x509.Certificate) Validity {
	return Validity{Name: name, NotBefore: cert.NotBefore, NotAfter: cert.NotAfter}
}

// Warning describes an expiry that is past or near, or is empty. Near is the last quarter of the lifetime, and at most
// 30 days, so a certificate that is renewed after two thirds never causes one.
func (v Validity) Warning(now time.Time) string {
	left := v.NotAfter.Sub(now)
	if left >= min(v.NotAfter.Sub(v.NotBefore)/4, maxNotice) {
		return ""
	}
	what, next := "the node certificate (tls.cert)", `renew it with "drover tls cert" or your issuer`
	switch v.Name {
	case NameCA:
		what, next = "the CA of the node certificate", "rotate the CA as docs/operations/security.md describes"
	case NameHTTP:
		what, next = "the HTTPS certificate (http.tls.cert)", `renew it with "drover tls cert --http" or your issuer`
	}
	if left < 0 {
		return fmt.Sprintf("%s has expired (%s), so new connections fail: %s", what, FormatTime(v.NotAfter), next)
	}
	return fmt.Sprintf("%s expires soon (%s): %s", what, FormatTime(v.NotAfter), next)
}

// Warnings returns the warnings of those certificates that have one.
func Warnings(certificates []Validity, now time.Time) (warnings []string) {
	for _, v := range certificates {
		if w := v.Warning(now); w != "" {
			warnings = append(warnings, w)
		}
	}
	return warnings
}

// FormatTime formats a bound of a validity period for messages.
func FormatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }
