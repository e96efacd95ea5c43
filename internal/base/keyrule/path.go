package keyrule

import (
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// pattern is a rule path:PATTERN.
type pattern struct {
	prefix      []string // the segments before the key
	first, last int      // the indexes of the first and last wildcard in prefix, or -1
	rest        bool     // whether the key is all further segments, instead of one
}

var patternSyntax = regexp.MustCompile(`^((?:/\.?[\w~@:-][\w.~@:-]*|/\{\w+\})*)/\{key(\.\.\.)?\}$`)

func parsePattern(text string) (source, error) {
	m := patternSyntax.FindStringSubmatch(text)
	if m == nil || strings.Contains(m[1], "{key}") {
		return nil, fmt.Errorf("the path %.100q is not a pattern (want segments such as /docs or /{tenant}, and then "+
			"/{key} or /{key...} at the end)", text)
	}
	p := pattern{prefix: Segments(m[1]), rest: m[2] != ""}
	p.first = slices.IndexFunc(p.prefix, isWildcard)
	p.last = len(Segments(m[1][:strings.LastIndex(m[1], "}")+1])) - 1
	return p.key, nil
}

func isWildcard(segment string) bool { return segment[0] == '{' }

// Segments splits a decoded path as the most lenient server would.
func Segments(path string) []string {
	segments := strings.FieldsFunc(path, func(r rune) bool { return r == '/' || r == '\\' })
	for i, s := range segments {
		segments[i], _, _ = strings.Cut(s, ";")
	}
	return slices.DeleteFunc(segments, func(s string) bool { return s == "" })
}

var pathParameter = regexp.MustCompile(`;[^/]*`)

// WithoutParameters returns the decoded paths that servers find if they remove the parameters of segments before they
// decode, afterwards, or both. A parameter then includes separators at which Segments would end it.
func WithoutParameters(u *url.URL) []string {
	if !strings.Contains(u.Path, ";") {
		return nil
	}
	remove := func(path string) string { return pathParameter.ReplaceAllString(path, "") }
	before, _ := url.PathUnescape(remove(u.EscapedPath())) // EscapedPath is always valid
	return []string{before, remove(u.Path), remove(before)}
}

// key requires that the strictest reading of a path and the most lenient one agree up to the end of the key.
func (p pattern) key(req *http.Request, lenient []string) (string, error) {
	strict := strings.Split(strings.TrimSuffix(req.URL.EscapedPath(), "/"), "/")[1:]
	for i, s := range strict {
		strict[i], _ = url.PathUnescape(s) // EscapedPath is always valid
	}
	n, end := len(p.prefix), len(p.prefix)+1
	if p.rest {
		end = max(len(strict), len(lenient))
	}
	agree := func(n int) bool { return min(len(strict), len(lenient)) >= n && slices.Equal(strict[:n], lenient[:n]) }
	equal := func(a, b string) bool { return a == b }
	inStrict := len(strict) > n && strict[n] != "" && begins(strict, p.prefix, equal)
	hasKey := func(s []string) bool { return len(s) > n && begins(s, p.prefix, strings.EqualFold) }
	inLenient := hasKey(lenient) ||
		slices.ContainsFunc(WithoutParameters(req.URL), func(path string) bool { return hasKey(Segments(path)) })
	switch {
	case inStrict && agree(end):
		return checked(strings.Join(strict[n:end], "/"))
	case inStrict || inLenient:
		return "", errPath
	case p.first >= 0 && begins(lenient, p.prefix[:p.first], strings.EqualFold) && !agree(p.last+1) &&
		strings.Count(req.URL.Path, "/")+strings.Count(req.URL.Path, `\`) > n:
		return "", errPath // servers disagree on where a wildcard ends, so a third reading could match
	}
	return "", nil
}

// begins reports whether the first segments match a prefix.
func begins(segments, prefix []string, equal func(a, b string) bool) bool {
	return len(segments) >= len(prefix) && slices.EqualFunc(segments[:len(prefix)], prefix,
		func(s, want string) bool { return isWildcard(want) || equal(s, want) })
}
