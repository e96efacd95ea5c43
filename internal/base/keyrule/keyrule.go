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

// maxRules bounds the work for each request.
const maxRules = 16

// Rule says where requests have their key: in the first of its sources that has one.
type Rule struct{ sources []source }

// source returns a request's key, or "" if no server could find one there. lenient is Segments of the request's path.
type source func(req *http.Request, lenient []string) (string, error)

var (
	namedSyntax = regexp.MustCompile(`^(query|header):[\w.-]+$`)
	escape      = regexp.MustCompile(`%[[:xdigit:]]{2}`)
	// looseEscape also matches %u00XX, which some servers decode, and a stray %, which some drop.
	looseEscape = regexp.MustCompile(`%(([uU]00)?[[:xdigit:]]{2})?`)

	errPath = errors.New("the path is ambiguous: remove dot segments, repeated or encoded slashes, backslashes and " +
		"semicolons, and check its case")
	errRepeated = errors.New("the key is ambiguous: give it once, under its exact name")
	errQuery    = errors.New("the query is malformed: percent-encode its values")
	errKey      = fmt.Errorf("the key must be 1 to %d bytes of UTF-8, percent-encoded once, without control "+
		"characters or surrounding spaces", sharding.MaxEntityID)
)

// Parse parses the value of proxy.key: one rule, or several between commas.
func Parse(text string) (Rule, error) {
	rules := Split(text)
	if len(rules) > maxRules {
		return Rule{}, fmt.Errorf("has %d rules (at most %d): join similar paths with {NAME}", len(rules), maxRules)
	}
	if slices.Contains(rules[:len(rules)-1], "host") {
		return Rule{}, errors.New(`"host" matches before the rules that follow it: put it last`)
	}
	var r Rule
	for _, rule := range rules {
		s, err := parseSource(rule)
		if err != nil {
			return Rule{}, err
		}
		r.sources = append(r.sources, s)
	}
	return r, nil
}

// Split returns the rules in a value of proxy.key. There is at least one, which may be empty.
func Split(text string) []string {
	rules := strings.Split(text, ",")
	for i, rule := range rules {
		rules[i] = strings.TrimSpace(rule)
	}
	return rules
}

func parseSource(rule string) (source, error) {
	switch kind, name, _ := strings.Cut(rule, ":"); {
	case rule == "host":
		return inHost, nil
	case kind == "path":
		return parsePattern(name)
	case !namedSyntax.MatchString(rule):
		return nil, fmt.Errorf(`%.100q does not locate a key (want "path:/PREFIX/{key}", "query:NAME", "header:NAME" `+
			`or "host")`, rule)
	case kind == "query":
		return parameter(name).key, nil
	case strings.EqualFold(name, "Host"):
		return nil, errors.New(`the header Host has several spellings of one name: use the rule "host"`)
	case IsReserved(name):
		return nil, fmt.Errorf("the header %s cannot hold the key: choose another", name)
	default:
		return header(http.CanonicalHeaderKey(name)).key, nil
	}
}

// IsReserved reports whether only nodes may set a header. CGI and its descendants read '_' as '-'.
func IsReserved(header string) bool {
	const n = len("Drover")
	return len(header) > n && strings.EqualFold(header[:n], "Drover") && (header[n] == '-' || header[n] == '_')
}

// Key returns the key of a request, or "" if it has none. An error is fit for the client.
func (r Rule) Key(req *http.Request) (string, error) {
	segments := Segments(req.URL.Path)
	switch {
	case !strings.HasPrefix(req.URL.Path, "/"), slices.Contains(segments, "."), slices.Contains(segments, ".."):
		return "", errPath
	case strings.HasPrefix(req.URL.Path, "//"): // URL parsers take what follows for a host
		return "", errPath
	}
	for _, find := range r.sources {
		// An ambiguous source ends the search too, since a server could find its key there.
		key, err := find(req, segments)
		if key != "" || err != nil {
			return key, err
		}
	}
	return "", nil
}

// parameter is the name in a rule query:NAME.
type parameter string

func (p parameter) key(req *http.Request, _ []string) (string, error) {
	raw := req.URL.RawQuery
	query, err := url.ParseQuery(raw)
	if err != nil || strings.Contains(raw, "#") {
		if p.mayBeIn(raw) {
			return "", errQuery
		}
		return "", nil
	}
	key, found, err := only(query, string(p))
	if !found {
		return "", err
	}
	return checked(key)
}

// mayBeIn reports whether some server could find the parameter in a malformed query.
func (p parameter) mayBeIn(raw string) bool {
	names := map[string][]string{}
	for pair := range strings.FieldsFuncSeq(raw, func(r rune) bool { return r == '&' || r == ';' || r == '#' }) {
		name, _, _ := strings.Cut(pair, "=")
		name, _ = url.QueryUnescape(looseEscape.ReplaceAllStringFunc(name, func(s string) string {
			if s == "%" {
				return ""
			}
			return "%" + s[len(s)-2:]
		}))
		names[name] = nil
	}
	_, _, err := only(names, string(p)) // any match is an error, since it has no value
	return err != nil
}

// header is the canonical name in a rule header:NAME.
type header string

func (h header) key(req *http.Request, _ []string) (string, error) {
	escaped, found, err := only(req.Header, string(h))
	if !found {
		return "", err
	}
	if strings.Contains(escaped, ",") || httpguts.HeaderValuesContainsToken(req.Header["Connection"], string(h)) {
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
