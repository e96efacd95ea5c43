package jsonscan

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// The normal form of a text has no whitespace, and spells strings and numbers as most encoders do. So it is often the
// text itself. Together with the order of its members, any text with the same value gives it again.
//
// Idempotency records refer to the normal form and store the order, so neither must ever change.

// maxNormalDepth bounds the nesting, because a value is scanned once for each object around it.
const maxNormalDepth = 16

// Normalize returns the normal form of a text, and the order of its members. It returns nil if the text is invalid, is
// nested too deeply, or has an object with a duplicate key.
func Normalize(text []byte) (normal, order []byte) {
	n := normalizer{out: make([]byte, 0, len(text))}
	normal = n.run(text)
	return normal, n.order
}

// Reorder returns what Normalize has returned with order, from any text with the same value. For another text, it
// returns nil or another normal form.
func Reorder(text, order []byte) []byte {
	n := normalizer{out: make([]byte, 0, len(text)), order: order, reorders: true}
	return n.run(text)
}

type normalizer struct {
	out []byte
	// order has a uvarint for each member, which is the rank of its key within its object. An object precedes those in
	// it, and one with a single member is left out.
	order    []byte
	reorders bool     // order is consumed instead of written
	members  []member // a stack of those of the open objects
}

type member struct {
	quoted, key, value []byte
	index              int // within its object
}

func (n *normalizer) run(text []byte) []byte {
	s := New(text)
	ok := n.value(&s, 0)
	if !ok || !s.Done() {
		return nil
	}
	return n.out
}

func (n *normalizer) value(s *Scanner, depth int) (ok bool) {
	switch c := s.Peek(); {
	case depth > maxNormalDepth:
		return false
	case c == '{':
		return n.object(s, depth)
	case c == '[':
		n.out = append(n.out, '[')
		for i, more := 0, s.Open(); more; i, more = i+1, s.Next(']') {
			if i > 0 {
				n.out = append(n.out, ',')
			}
			ok = n.value(s, depth+1)
			if !ok {
				return false
			}
		}
		n.out = append(n.out, ']')
	case c == '"':
		n.out = appendString(n.out, s.Skip())
	case c == 't' || c == 'f' || c == 'n':
		n.out = append(n.out, s.Skip()...)
	default:
		n.out = appendNumber(n.out, s.Skip())
	}
	return true
}

func (n *normalizer) object(s *Scanner, depth int) (ok bool) {
	first := len(n.members)
	for more := s.Open(); more; more = s.Next('}') {
		quoted := s.Key()
		n.members = append(n.members, member{quoted, Unquote(quoted), s.Skip(), len(n.members) - first})
	}
	members := n.members[first:]
	ok = len(members) < 2 || n.arrange(members)
	n.out = append(n.out, '{')
	for i := 0; ok && i < len(members); i++ {
		if i > 0 {
			n.out = append(n.out, ',')
		}
		n.out = append(appendString(n.out, members[i].quoted), ':')
		value := New(members[i].value)
		ok = n.value(&value, depth+1)
	}
	n.out, n.members = append(n.out, '}'), n.members[:first]
	return ok
}

// arrange writes the order of an object's members, or puts them into the order that it reads.
func (n *normalizer) arrange(members []member) (ok bool) {
	sorted := append(make([]member, 0, 16), members...)
	slices.SortFunc(sorted, func(a, b member) int { return bytes.Compare(a.key, b.key) })
	ranks := append(make([]int, 0, 16), make([]int, len(members))...)
	for rank, m := range sorted {
		if rank > 0 && bytes.Equal(m.key, sorted[rank-1].key) {
			return false
		}
		ranks[m.index] = rank
	}
	for i := range members {
		if !n.reorders {
			n.order = binary.AppendUvarint(n.order, uint64(ranks[i]))
			continue
		}
		rank, used := binary.Uvarint(n.order)
		if used <= 0 || rank >= uint64(len(sorted)) {
			return false
		}
		members[i], n.order = sorted[rank], n.order[used:]
	}
	return true
}

// appendString escapes only what has to be, and in the shortest way.
func appendString(out, quoted []byte) []byte {
	if bytes.IndexByte(quoted, '\\') < 0 {
		return append(out, quoted...)
	}
	out = append(out, '"')
	for _, c := range Unquote(quoted) {
		if c >= ' ' && c != '"' && c != '\\' {
			out = append(out, c)
		} else if i := strings.IndexByte("\"\\\b\f\n\r\t", c); i >= 0 {
			out = append(out, '\\', `"\bfnrt`[i])
		} else {
			out = fmt.Appendf(out, `\u%04x`, c)
		}
	}
	return append(out, '"')
}

// appendNumber writes a decimal without trailing zeros in its fraction, and an exponent only in place of many zeros.
func appendNumber(out, number []byte) []byte {
	const zeros = "00000000000000000000"
	var buf [32]byte
	digits, sign, power, ok := decimalOf(buf[:0], number)
	switch {
	case !ok:
		return append(out, number...)
	case len(digits) == 0:
		return append(out, '0')
	case sign == '-':
		out = append(out, sign)
	}
	switch whole := int64(len(digits)) + power; {
	case power > int64(len(zeros)) || -whole > int64(len(zeros)):
		return strconv.AppendInt(append(append(out, digits...), 'e'), power, 10)
	case power >= 0:
		return append(append(out, digits...), zeros[:power]...)
	case whole > 0:
		return append(append(append(out, digits[:whole]...), '.'), digits[whole:]...)
	default:
		return append(append(append(out, "0."...), zeros[:-whole]...), digits...)
	}
}
