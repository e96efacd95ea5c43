// Package redact hides the credentials of a service's URL in text that people see. They can only be in the query,
// because a URL with a user or a password is never accepted. The package imports nothing of Drover.
package redact

import (
	"cmp"
	"html"
	"net/url"
	"slices"
	"strings"
)

const (
	marker = "REDACTED"
	// minCredential keeps a value such as the 1 of v=1 from being replaced all over a text.
	minCredential = 4
)

// URL returns the address with a marker in place of its query.
func URL(address string) string {
	if base, query, _ := strings.Cut(address, "?"); query != "" {
		return base + "?" + marker
	}
	return address
}

// Text hides the values of the address's query in an answer from that address. Error pages often quote the request.
func Text(text, address string) string {
	_, query, _ := strings.Cut(address, "?")
	var values []string
	for value := range strings.SplitSeq(query, "&") {
		if _, after, _ := strings.Cut(value, "="); strings.Trim(after, "=") != "" { // otherwise a bare token
			value = after
		}
		values = append(values, value)
		for _, unescape := range []func(string) (string, error){url.QueryUnescape, url.PathUnescape} {
			if plain, err := unescape(value); err == nil {
				values = append(values, plain, url.QueryEscape(plain), html.EscapeString(plain))
			}
		}
	}
	slices.SortFunc(values, func(a, b string) int { return cmp.Compare(len(b), len(a)) }) // one may contain another
	var pairs []string
	for _, value := range values {
		if len(value) >= minCredential {
			pairs = append(pairs, value, marker)
		}
	}
	return strings.NewReplacer(pairs...).Replace(text)
}
