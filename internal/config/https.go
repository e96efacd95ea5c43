package config

import "github.com/droverhq/drover/internal/base/tomldoc"

func (k *checks) https(h HTTP) {
	switch {
	case h.TLSCert != "" && h.TLSKey == "":
		k.add("http.tls.key", "not set, and http.tls.cert is: set both for HTTPS, or neither")
	case h.TLSCert == "" && h.TLSKey != "":
		k.add("http.tls.cert", "not set, and http.tls.key is: set both for HTTPS, or neither")
	case !h.HasTLS() && h.HasTokens() && !h.AllowUnencrypted:
		if a, message := parseBind(h.Address); message == "" && !a.loopback {
			k.add("http.address", "%s is not loopback, so tokens would cross the network in clear text: set "+
				"http.tls.cert and http.tls.key, or http.allow_unencrypted = true if the network encrypts them",
				tomldoc.QuoteText(h.Address))
		}
	}
}
