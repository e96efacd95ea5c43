package wire

import (
	"crypto/x509"
	"fmt"
	"strings"

	"github.com/droverhq/drover/internal/base/problem"
)

// CertificateNames lists the host names and IP addresses for which cert is valid, quoted.
func CertificateNames(cert *x509.Certificate) string {
	var names []string
	for _, name := range cert.DNSNames {
		names = append(names, problem.Quote(name))
	}
	for _, ip := range cert.IPAddresses {
		names = append(names, problem.Quote(ip.String()))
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
