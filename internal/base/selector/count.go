package selector

import (
	"slices"
	"strconv"
	"strings"
)

// The rule require may have one term that counts, such as "atleast 2 (!spot)". It permits every node, and asks that so
// many replicas of each shard are on nodes that match the selector in parentheses.

const countWord = "atleast"

// Count returns how many replicas must match which selector. least is 0 if no term counts.
func (s Selector) Count() (least int, of Selector) {
	if i := slices.IndexFunc(s, func(t term) bool { return t.least > 0 }); i >= 0 {
		return s[i].least, s[i].counted
	}
	return 0, nil
}

// atCount reports whether a term that counts is next. Without a number, its first word is an ordinary key.
func (p *parser) atCount() bool {
	rest := strings.TrimSpace(strings.TrimPrefix(p.rest, countWord))
	return p.peek() == countWord && rest != "" && '0' <= rest[0] && rest[0] <= '9'
}

func (p *parser) count() (t term) {
	if !p.mayCount {
		p.fail("a term without atleast (only the require of a cluster's type can count, once)")
		return t
	}
	p.mayCount = false
	p.accept(countWord)
	if number := p.peek(); number != "1" && number != "2" {
		p.fail("1 or 2")
	}
	t.least, _ = strconv.Atoi(p.word("a number")) // checked above
	if !p.accept("(") {
		p.fail(`"("`)
	}
	for more := true; more; more = p.accept(",") {
		t.counted = append(t.counted, p.term())
	}
	if !p.accept(")") {
		p.fail(`"," or ")"`)
	}
	return t
}
