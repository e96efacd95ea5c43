package config

import (
	"errors"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// Scope limits a client token. It is immutable.
type Scope struct {
	Types    []string // empty: all types
	Prefix   string   // of the entity IDs
	ReadOnly bool
	Work     bool // it is for the workers of Types, and reaches no entity
}

// scopedToken matches a line with a scope. No beginning of such a line grants more than the whole: its first word is
// too short for a token, anything longer has a space, and the token follows the scope. For the same reasons, releases
// without scopes reject the line.
var scopedToken = regexp.MustCompile(
	`^allow\s+(read|write|work)(?:\s+types=([\w.,-]+))?(?:\s+prefix=([^\s"']+))?\s+for\s+(\S+\s+as\s+\S+)$`)

var errScope = errors.New("want allow read|write [types=A,B] [prefix=P] for TOKEN as NAME, in this order, " +
	"or allow work types=A,B for TOKEN as NAME; percent-encode spaces, quotes and % in the prefix")

// cutScope returns the scope of a line of a token file, or nil if it has none, and the rest of the line.
func cutScope(line string) (*Scope, string, error) {
	if !strings.HasPrefix(line, "allow ") && !strings.HasPrefix(line, "allow\t") {
		return nil, line, nil
	}
	m := scopedToken.FindStringSubmatch(line)
	if m == nil {
		return nil, line, errScope
	}
	prefix, err := url.PathUnescape(m[3])
	scope := &Scope{ReadOnly: m[1] == "read", Work: m[1] == "work", Prefix: prefix}
	if m[2] != "" {
		scope.Types = strings.Split(m[2], ",")
	}
	if err != nil || slices.Contains(scope.Types, "") || scope.Work && (m[2] == "" || prefix != "") {
		return nil, line, errScope
	}
	return scope, m[4], nil
}
