// Package keyrule finds the key of an HTTP request. Servers differ in how they normalize paths, queries and headers,
// so it refuses a request in which a server could find another key than the proxy. It does no I/O.
package keyrule

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/net/http/httpguts"

	"github.com/droverhq/drover/sharding"
)

// Rule says where requests have their key.
type Rule struct {
	query, header string   // if both are empty, the key is in the path
	prefix        []string // the segments before it
}

var (
	syntax = regexp.MustCompile(`^(path:(/\.?[\w~@:-][\w.~@:-]*)*/\{key\}|(query|header):[\w.-]+)$`)
	escape = regexp.MustCompile(`%[[:xdigit:]]{2}`)

	errPath = errors.New("the path is ambiguous: remove dot segments, repeated or encoded slashes, backslashes and " +
		"semicolons, and check its case")
	errRepeated = errors.New("the key is ambiguous: give it once, under its exact name")
	errQuery    = errors.New("the query is malformed: percent-encode its values")
	errKey      = fmt.Errorf("the key must be 1 to %d bytes of UTF-8, percent-encoded once, without control "+
		"characters or surrounding spaces", sharding.MaxEntityID)
)

// Parse parses the value of proxy.key.
func Parse(text string) (Rule, error) {
	switch source, name, _ := strings.Cut(text, ":"); {
	case !syntax.MatchString(text):
		return Rule{}, fmt.Errorf(`%.100q does not locate a key (want "path:/PREFIX/{key}", "query:NAME" or `+
			`"header:NAME")`, text)
	case source == "query":
		return Rule{query: name}, nil
	case source == "path":
		return Rule{prefix: Segments(strings.TrimSuffix(name, "{key}"))}, nil
	case strings.EqualFold(name, "Host") || IsReserved(name):
		return Rule{}, fmt.Errorf("the header %s cannot hold the key: choose another", name)
	default:
		return Rule{header: http.CanonicalHeaderKey(name)}, nil
	}
}

// IsReserved reports whether only nodes may set a header. CGI and its descendants read '_' as '-'.
func IsReserved(header string) bool {
	const n = len("Drover")
	return len(header) > n && strings.EqualFold(header[:n], "Drover") && (header[n] == '-' || header[n] == '_')
}

// Segments splits a decoded path as the most lenient server would.
func Segments(path string) []string {
	segments := strings.FieldsFunc(path, func(r rune) bool { return r == '/' || r == '\\' })
	for i, s := range segments {
		segments[i], _, _ = strings.Cut(s, ";")
	}
	return slices.DeleteFunc(segments, func(s string) bool { return s == "" })
}

// Key returns the key of a request, or "" if it has none. An error is fit for the client.
func (r Rule) Key(req *http.Request) (string, error) {
	segments := Segments(req.URL.Path)
	switch {
	case !strings.HasPrefix(req.URL.Path, "/"), slices.Contains(segments, "."), slices.Contains(segments, ".."):
		return "", errPath
	case strings.HasPrefix(req.URL.Path, "//"): // URL parsers take what follows for a host
		return "", errPath
	case r.query != "":
		return r.inQuery(req.URL.RawQuery)
	case r.header != "":
		return r.inHeader(req.Header)
	}
	return r.inPath(req.URL.EscapedPath(), segments)
}

// inPath requires that the strictest reading of a path and the most lenient one agree.
func (r Rule) inPath(escaped string, lenient []string) (string, error) {
	n := len(r.prefix)
	strict := strings.SplitN(escaped, "/", n+3)[1:]
	for i, s := range strict {
		strict[i], _ = url.PathUnescape(s) // EscapedPath is always valid
	}
	inStrict := len(strict) > n && strict[n] != "" && slices.Equal(strict[:n], r.prefix)
	inLenient := len(lenient) > n && slices.EqualFunc(lenient[:n], r.prefix, strings.EqualFold)
	switch {
	case !inStrict && !inLenient:
		return "", nil
	case inStrict != inLenient || strict[n] != lenient[n]:
		return "", errPath
	}
	return checked(strict[n])
}

func (r Rule) inQuery(raw string) (string, error) {
	query, err := url.ParseQuery(raw)
	if err != nil || strings.Contains(raw, "#") {
		return "", errQuery
	}
	key, found, err := only(query, r.query)
	if !found {
		return "", err
	}
	return checked(key)
}

func (r Rule) inHeader(h http.Header) (string, error) {
	escaped, found, err := only(h, r.header)
	if !found {
		return "", err
	}
	if strings.Contains(escaped, ",") || httpguts.HeaderValuesContainsToken(h["Connection"], r.header) {
		return "", errRepeated
	}
	key, err := url.PathUnescape(escaped)
	if err != nil {
		return "", errKey
	}
	return checked(key)
}

var separators = strings.NewReplacer("_", "-", ".", "-", " ", "-", "[", "-")

// baseName returns a parameter's name as parsers of nested parameters read it: a[b], [a] and a] are all a.
func baseName(name string) string {
	name, _, _ = strings.Cut(strings.TrimLeft(strings.TrimSpace(name), "[]"), "\x00")
	if i := strings.IndexAny(name, "[]"); i >= 0 {
		return name[:i]
	}
	return name
}

// only returns the value of a name, unless there are several or some server would take another name for it.
func only(values map[string][]string, name string) (value string, found bool, err error) {
	want := separators.Replace(name)
	matches := func(s string) bool { return len(s) >= len(want) && strings.EqualFold(separators.Replace(s), want) }
	for other, all := range values {
		if !matches(baseName(other)) && !matches(other) {
			continue
		}
		if other != name || len(all) != 1 {
			return "", false, errRepeated
		}
		value, found = all[0], true
	}
	return value, found, nil
}

func checked(key string) (string, error) {
	if sharding.CheckEntityID(key) != nil || !utf8.ValidString(key) || strings.ContainsFunc(key, unicode.IsControl) ||
		strings.TrimSpace(key) != key || escape.MatchString(key) {
		return "", errKey
	}
	return key, nil
}
