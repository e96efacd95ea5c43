package config

import (
	"encoding/base64"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// What is advertised must be an address that others can dial; its port may be missing.
func TestAdvertise(t *testing.T) {
	t.Parallel()
	valid := func() *Config {
		c := Default()
		c.Name = "a"
		return c
	}
	for _, address := range []string{
		"198.51.100.7:80", "198.51.100.7", "fd00::5", "[fd00::5]:80", "db-0.drover:80", "db-0.drover",
	} {
		c := valid()
		c.HTTP.Advertise = address
		require.NoError(t, c.Validate(nil), address)
	}
	for address, problem := range map[string]string{
		"0.0.0.0:1":       "is not an address that other nodes can reach",
		"::":              "is not an address that other nodes can reach",
		"224.0.0.1":       "is not an address that other nodes can reach",
		"255.255.255.255": "is not an address that other nodes can reach",
		"fe80::1%eth0":    "is not an address that other nodes can reach",
		"10.0.0.1:0":      "has port 0 (want 1 to 65535)",
		"10.0.0.1:x":      `has port "x" (want 0 to 65535)`,
		"8080":            "names no host (want host:port, or a host alone)",
		"10.0.0.256":      "has no valid host",
		"a b":             "has no valid host",
	} {
		c := valid()
		c.HTTP.Advertise = address
		require.EqualError(t, c.Validate(nil), `http.advertise: "`+address+`" `+problem)
	}

	key := base64.StdEncoding.EncodeToString(make([]byte, 32))
	c := valid()
	c.Gossip.Advertise = "localhost:1"
	require.ErrorContains(t, c.Validate(nil), "gossip needs an IP address")

	// Whatever forwards from another address comes from loopback, where everybody is believed.
	for _, path := range []string{"gossip.advertise", "transport.advertise"} {
		c = valid()
		*map[string]*string{
			"gossip.advertise":    &c.Gossip.Advertise,
			"transport.advertise": &c.Transport.Advertise,
		}[path] = "198.51.100.7"
		require.ErrorContains(t, c.Validate(nil), path+`: "198.51.100.7" is not loopback and [tls] is not set`)
		c.Transport.InsecureBind, c.Gossip.Keys = true, []Secret{Secret(key)}
		assert.NoError(t, c.Validate(nil))
	}

	c = valid()
	c.Transport.InsecureBind, c.Gossip.Keys = true, []Secret{Secret(key)}
	c.Transport.Bind, c.Gossip.Bind = "0.0.0.0:7947", "[::]:7946"
	assert.NoError(t, c.Validate(nil), "the machine's own address is told")
}
