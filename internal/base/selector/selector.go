// Package selector parses and matches the label selectors of placement rules. It is pure, and imports only the standard
// library.
//
// The syntax is that of Kubernetes: terms joined by commas, all of which must hold.
//
//	key=value   key!=value   key in (a, b)   key notin (a, b)   key   !key
//
// Unlike there, only !key matches a node that lacks the key. So a node that has lost its tags is not permitted by
// accident.
package selector

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// MaxLength is the limit of a selector in bytes.
const MaxLength = 512

// Labels are what a selector sees of a node. The keys "name" and "zone" hide tags of the same name.
type Labels struct {
	Name, Zone string
	Tags       map[string]string
}

func (l Labels) get(key string) (value string, has bool) {
	switch {
	case key == "name":
		return l.Name, true
	case key == "zone" && l.Zone != "":
		return l.Zone, true
	}
	value, has = l.Tags[key]
	return value, has
}

// Selector is a parsed selector. An empty one matches every node.
type Selector []term

type term struct {
	key     string
	negated bool
	values  []string // nil if the term is only about the key

	// A term that counts has only these: see count.go.
	least   int
	counted Selector
}

// Matches reports whether a node satisfies every term.
func (s Selector) Matches(l Labels) bool {
	for _, t := range s {
		value, holds := l.get(t.key)
		if t.values == nil {
			holds = holds != t.negated
		} else {
			holds = holds && slices.Contains(t.values, value) != t.negated
		}
		if !holds && t.least == 0 {
			return false
		}
	}
	return true
}

// Includes reports whether a selector has every term of another.
func (s Selector) Includes(other Selector) bool {
	return !slices.ContainsFunc(other, func(t term) bool {
		return !slices.ContainsFunc(s, func(own term) bool {
			return Selector{own}.String() == Selector{t}.String()
		})
	})
}

// And returns a selector that matches what both match. It keeps only the first term that counts.
func (s Selector) And(other Selector) Selector {
	both := slices.Clone(s)
	least, _ := s.Count()
	for _, t := range other {
		countsAgain := least > 0 && t.least > 0
		if !countsAgain && !s.Includes(Selector{t}) {
			both = append(both, t)
		}
	}
	return both
}

// String returns the canonical form, which Parse reads.
func (s Selector) String() string {
	texts := make([]string, len(s))
	for i, t := range s {
		not, op := "", " in "
		if t.negated {
			not, op = "!", " notin "
		}
		switch {
		case t.least > 0:
			texts[i] = fmt.Sprintf("%s %d (%s)", countWord, t.least, t.counted)
		case len(t.values) == 0:
			texts[i] = not + t.key
		case len(t.values) == 1:
			texts[i] = t.key + not + "=" + t.values[0]
		default:
			texts[i] = t.key + op + "(" + strings.Join(t.values, ",") + ")"
		}
	}
	return strings.Join(texts, ",")
}

// Parse reads a selector. The error says what was expected where.
func Parse(text string) (Selector, error) { return parse(text, false) }

// ParseRequire is Parse for the rule require, which may also count replicas.
func ParseRequire(text string) (Selector, error) { return parse(text, true) }

func parse(text string, mayCount bool) (Selector, error) {
	if len(text) > MaxLength {
		return nil, fmt.Errorf("the selector has %d bytes, and the limit is %d", len(text), MaxLength)
	}
	if !utf8.ValidString(text) || strings.ContainsFunc(text, unicode.IsControl) {
		return nil, errors.New("the selector has control characters")
	}
	var s Selector
	p := &parser{rest: strings.TrimSpace(text), mayCount: mayCount}
	for more := p.rest != ""; more; more = p.accept(",") {
		s = append(s, p.term())
	}
	if p.rest != "" {
		p.fail(`"," or an operator (=, !=, in, notin)`)
	}
	if p.err != nil {
		return nil, fmt.Errorf("%q is not a selector: %w; write it like region=eu,tier!=spot or zone in (a,b)", text,
			p.err)
	}
	if len(s.String()) > MaxLength {
		return nil, fmt.Errorf("the selector has more than %d bytes", MaxLength)
	}
	return s, nil
}

// parser reads from rest, which has no leading space. It keeps the first error, and then reads nothing more.
type parser struct {
	rest     string
	err      error
	mayCount bool
}

func (p *parser) fail(expected string) {
	switch {
	case p.err != nil:
	case p.rest == "":
		p.err = fmt.Errorf("expected %s at the end", expected)
	default:
		p.err = fmt.Errorf("expected %s at %q", expected, p.rest)
	}
	p.rest = ""
}

func (p *parser) accept(token string) bool {
	rest, found := strings.CutPrefix(p.rest, token)
	p.rest = strings.TrimSpace(rest)
	return found
}

// peek returns the next word, or "".
func (p *parser) peek() string {
	ends := func(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(`,;()=!<>&|"'[]`, r) }
	if n := strings.IndexFunc(p.rest, ends); n >= 0 {
		return p.rest[:n]
	}
	return p.rest
}

func (p *parser) word(expected string) string {
	word := p.peek()
	if p.accept(word); word == "" {
		p.fail(expected)
	}
	return word
}

// key reads what can be the name of a tag. Anything else would silently match no node.
func (p *parser) key() string {
	foreign := func(r rune) bool {
		return r > unicode.MaxASCII || !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("._-", r)
	}
	prefix, name, prefixed := strings.Cut(p.peek(), "/")
	if strings.ContainsFunc(prefix+name, foreign) || prefixed && (prefix == "" || name == "") {
		p.fail("a key of letters, digits, '.', '-' and '_', with an optional prefix such as example.com/")
	}
	return p.word("a key")
}

func (p *parser) term() term {
	if p.atCount() {
		return p.count()
	}
	if p.accept("!") {
		return term{key: p.key(), negated: true}
	}
	t := term{key: p.key()}
	switch op := p.peek(); {
	case p.accept("!="):
		t.negated, t.values = true, []string{p.word("a value")}
	case p.accept("=="), p.accept("="):
		t.values = []string{p.word("a value")}
	case op == "in", op == "notin":
		p.accept(op)
		t.negated, t.values = op == "notin", p.list()
	}
	return t
}

func (p *parser) list() (values []string) {
	if !p.accept("(") {
		p.fail(`"("`)
	}
	for more := true; more; more = p.accept(",") {
		values = append(values, p.word("a value"))
	}
	if !p.accept(")") {
		p.fail(`"," or ")"`)
	}
	return values
}
