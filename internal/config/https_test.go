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

func TestClearTextTokens(t *testing.T) {
	for h, warnings := range map[HTTP]int{
		{Address: "0.0.0.0:8080", ReadToken: "t"}:                            1,
		{Address: "127.0.0.1:8080", ReadToken: "t"}:                          0,
		{Address: "0.0.0.0:8080"}:                                            0,
		{Address: "0.0.0.0:8080", ReadToken: "t", TLSCert: "c", TLSKey: "k"}: 0,
	} {
		require.Len(t, (&Config{HTTP: h}).clearTextTokens(), warnings, h.Address)
	}
}
