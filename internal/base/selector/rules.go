package selector

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// MaxPrefer is the limit of the entries in prefer.
const MaxPrefer = 16

// Rules are the placement rules of a type. The zero value permits every node, and prefers none.
type Rules struct {
	Require Selector
	Prefer  []Selector
}

// ParseRules reads the keys require and prefer. The error names the key.
func ParseRules(require string, prefer []string) (r Rules, err error) {
	if r.Require, err = ParseRequire(require); err != nil {
		return Rules{}, fmt.Errorf("require: %w", err)
	}
	if r.Prefer, err = ParsePrefer(prefer); err != nil {
		return Rules{}, fmt.Errorf("prefer: %w", err)
	}
	return r, nil
}

// ParsePrefer reads the entries of prefer.
func ParsePrefer(texts []string) (list []Selector, err error) {
	if len(texts) > MaxPrefer {
		return nil, fmt.Errorf("there are %d selectors, and the limit is %d", len(texts), MaxPrefer)
	}
	for _, text := range texts {
		s, err := Parse(text)
		if err != nil {
			return nil, err
		}
		if len(s) == 0 {
			return nil, errors.New("an empty selector would match every node: remove it")
		}
		list = append(list, s)
	}
	return list, nil
}

// Texts returns the canonical forms, which ParseRules reads.
func (r Rules) Texts() (require string, prefer []string) {
	for _, s := range r.Prefer {
		prefer = append(prefer, s.String())
	}
	return r.Require.String(), prefer
}

// IsZero reports whether there is no rule.
func (r Rules) IsZero() bool { return len(r.Require)+len(r.Prefer) == 0 }

// PrefixedKey returns the first key that has a prefix, such as karpenter.sh/capacity-type, or "".
func (r Rules) PrefixedKey() string {
	for _, t := range slices.Concat(r.Require, slices.Concat(r.Prefer...)) {
		if strings.Contains(t.key, "/") {
			return t.key
		}
	}
	return ""
}

// Permits reports whether a node may have owners and standbys.
func (r Rules) Permits(l Labels) bool { return r.Require.Matches(l) }

// Rank returns the position of the first entry of prefer that a node matches, or their number. Lower is better.
func (r Rules) Rank(l Labels) int {
	for i, s := range r.Prefer {
		if s.Matches(l) {
			return i
		}
	}
	return len(r.Prefer)
}

// MostPreferred returns the nodes that have the best rank among some, in their order.
func MostPreferred[T any](nodes []T, rank func(T) int) (best []T) {
	least := 0
	for _, n := range nodes {
		switch r := rank(n); {
		case best == nil || r < least:
			least, best = r, append(best[:0], n)
		case r == least:
			best = append(best, n)
		}
	}
	return best
}
