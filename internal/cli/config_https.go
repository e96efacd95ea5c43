package cli

import (
	"cmp"
	"time"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/net/pki"
	"github.com/droverhq/drover/internal/net/reach"
)

// checkHTTPS loads the files of [http.tls] as a node does.
func checkHTTPS(c config.HTTP) (warnings []string, err error) {
	if !c.HasTLS() {
		return nil, nil
	}
	pair, err := httpapi.OpenCertificate(nil, c)
	if err != nil {
		return nil, err
	}
	leaf := pair.Get().Leaf
	warnings = pki.Warnings([]pki.Validity{httpapi.CertificateValidity(pair.Get())}, time.Now())
	if c.Advertise == "" && reach.IsAll(c.Address) { // the node picks an address when it starts, and checks it then
		return warnings, nil
	}
	if warning := httpapi.NameWarning(leaf, cmp.Or(c.Advertise, c.Address)); warning != "" {
		warnings = append(warnings, warning)
	}
	return warnings, nil
}
