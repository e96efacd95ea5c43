package deploy

import (
	"cmp"
	"net"
	"net/netip"
	"net/url"
	"strings"
)

// endpointOf returns a form of a URL in which the usual spellings of one endpoint are equal.
func endpointOf(address string) string {
	u, err := url.Parse(address)
	if err != nil || u.Host == "" {
		return address
	}
	host := strings.TrimSuffix(strings.ToLower(u.Hostname()), ".")
	if ip, err := netip.ParseAddr(host); err == nil && ip.IsLoopback() {
		host = "localhost"
	}
	port := cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme])
	return net.JoinHostPort(host, port) + strings.TrimRight(u.Path, "/")
}
