package config

func (k *checks) https(h HTTP) {
	switch {
	case h.TLSCert != "" && h.TLSKey == "":
		k.add("http.tls.key", "not set, and http.tls.cert is: set both for HTTPS, or neither")
	case h.TLSCert == "" && h.TLSKey != "":
		k.add("http.tls.cert", "not set, and http.tls.key is: set both for HTTPS, or neither")
	}
}

// clearTextTokens warns if tokens reach this node over a network without TLS.
func (c *Config) clearTextTokens() []string {
	if a, message := parseBind(c.HTTP.Address); message != "" || a.loopback || !c.HTTP.HasTokens() || c.HTTP.HasTLS() {
		return nil
	}
	return []string{"tokens cross the network to " + c.HTTP.Address + " in clear text: set http.tls.cert and " +
		"http.tls.key, unless a proxy or the network encrypts them"}
}
