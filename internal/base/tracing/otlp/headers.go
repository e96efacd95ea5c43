package otlp

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"os"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"
)

// minSecret is the length below which a word of a header, such as "Bearer" or a tenant's number, is no credential.
const minSecret = 8

// newRedactor returns a replacer that hides the values of headers, since a collector may quote a token that it rejects.
// It refuses a malformed header in the environment, which the SDK would print to stderr with its credential.
func newRedactor(headers map[string]string) (*strings.Replacer, error) {
	values := slices.Collect(maps.Values(headers))
	for _, variable := range []string{"OTEL_EXPORTER_OTLP_HEADERS", "OTEL_EXPORTER_OTLP_TRACES_HEADERS"} {
		for header := range strings.SplitSeq(os.Getenv(variable), ",") {
			name, value, ok := strings.Cut(strings.TrimSpace(header), "=")
			if name == "" && !ok {
				continue
			}
			value, err := url.PathUnescape(value)
			if !ok || err != nil || !httpguts.ValidHeaderFieldName(strings.TrimSpace(name)) {
				return nil, fmt.Errorf("%s is not a list of headers: want NAME=VALUE,NAME=VALUE with "+
					"percent-encoded values", variable)
			}
			values = append(values, value)
		}
	}
	words := strings.Fields(strings.Join(values, " "))
	slices.SortFunc(words, func(a, b string) int { return cmp.Compare(len(b), len(a)) }) // one may begin with another
	var pairs []string
	for _, word := range words {
		if len(word) >= minSecret {
			pairs = append(pairs, word, "[redacted]")
		}
	}
	return strings.NewReplacer(pairs...), nil
}
