package config

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestHTTPSNeedsBothFiles(t *testing.T) {
	c := Default()
	c.Name, c.HTTP.TLSCert = "a", "a.pem"
	require.ErrorContains(t, Resolve(c, nil).Validate(nil), "http.tls.key")
	c.HTTP.TLSCert, c.HTTP.TLSKey = "", "a-key.pem"
	require.ErrorContains(t, Resolve(c, nil).Validate(nil), "http.tls.cert")
	c.HTTP.TLSCert = "a.pem"
	require.NoError(t, Resolve(c, nil).Validate(nil))
}
