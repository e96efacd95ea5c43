package keyrule

import (
	"errors"
	"net/http"
	"net/netip"
	"regexp"
	"strings"
)

var (
	hostSyntax = regexp.MustCompile(`^(?:((?:[\w-]+\.)*[\w-]+)\.?|\[([\w.]*:[\w:.]+)\])(?::\d*)?$`)
	// numeric matches the names that URL parsers read as an IPv4 address, such as 127.1 and 0x7f000001.
	numeric       = regexp.MustCompile(`(^|\.)(\d+|0x[[:xdigit:]]*)$`)
	forwardedHost = regexp.MustCompile(`(?i)\bhost\s*=\s*"?([^";,]*)`)

	errHost = errors.New("the host is ambiguous: send an ASCII name or an IP address, and the same one in Host, " +
		"X-Forwarded-Host and Forwarded")
)

// inHost is the rule host. Servers behind a proxy may prefer the forwarding headers, so those must agree with Host.
func inHost(req *http.Request, _ []string) (string, error) {
	forwarded, _, err := only(req.Header, "X-Forwarded-Host")
	for _, m := range forwardedHost.FindAllStringSubmatch(strings.Join(req.Header["Forwarded"], ","), -1) {
		forwarded += "," + m[1]
	}
	key := canonicalHost(req.Host)
	for other := range strings.FieldsFuncSeq(forwarded, func(r rune) bool { return r == ',' || r == ' ' }) {
		if key == "" || canonicalHost(other) != key {
			return "", errHost
		}
	}
	switch {
	case err != nil, key == "" && req.Host != "":
		return "", errHost
	case key == "":
		return "", nil
	}
	return checked(key)
}

// canonicalHost returns a host in lower case, without its port, final dot or brackets, or "" if it is malformed.
func canonicalHost(host string) string {
	m := hostSyntax.FindStringSubmatch(host)
	if m == nil {
		return ""
	}
	name := strings.ToLower(m[1] + m[2])
	if m[2] == "" && !numeric.MatchString(name) {
		return name
	}
	ip, err := netip.ParseAddr(name)
	if err != nil {
		return ""
	}
	return ip.Unmap().String()
}
