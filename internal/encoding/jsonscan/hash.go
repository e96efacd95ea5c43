package jsonscan

import (
	"bytes"
	"encoding/binary"
	"strconv"

	"github.com/cespare/xxhash/v2"
)

// Hash returns a hash of the value of a JSON text, in linear time. It does not depend on whitespace, on the order of
// members, or on the spelling of strings and numbers. Numbers are compared as exact decimals. An invalid text is
// hashed as it is.
//
// Idempotency records persist the result, so it must never change.
func Hash(text []byte) uint64 {
	s := New(text)
	if h := hashValue(&s); s.Done() {
		return h
	}
	return mix('?', xxhash.Sum64(text), 0)
}

func hashValue(s *Scanner) (h uint64) {
	switch c := s.Peek(); c {
	case '{':
		for more := s.Open(); more; more = s.Next('}') {
			key := xxhash.Sum64(Unquote(s.Key()))
			h += mix(':', key, hashValue(s)) // a sum does not depend on the order
		}
		return mix(c, h, 0)
	case '[':
		for more := s.Open(); more; more = s.Next(']') {
			h = mix(',', h, hashValue(s))
		}
		return mix(c, h, 0)
	case '"':
		return mix(c, xxhash.Sum64(Unquote(s.Skip())), 0)
	case 't', 'f', 'n':
		s.Skip()
		return mix(c, 0, 0)
	}
	return hashNumber(s.Skip())
}

// hashNumber hashes a number's sign, its significant digits, and the power of ten of the last of them.
func hashNumber(number []byte) uint64 {
	var buf [32]byte
	digits, sign, power, ok := decimalOf(buf[:0], number)
	switch {
	case !ok: // such a number equals only its own spelling
		return mix('e', xxhash.Sum64(number), 0)
	case len(digits) == 0:
		return mix('0', 0, 0)
	}
	return mix(sign, xxhash.Sum64(digits), uint64(power))
}

// decimalOf appends the significant digits of a number to an empty buffer, and returns the power of ten of the last.
// Zero has none. It fails if the exponent is too large.
func decimalOf(digits, number []byte) (_ []byte, sign byte, power int64, ok bool) {
	sign, inFraction := '+', false
scan:
	for i, c := range number {
		switch c {
		case '-':
			sign = c
		case '.':
			inFraction = true
		case 'e', 'E':
			exponent, err := strconv.ParseInt(string(number[i+1:]), 10, 62)
			if err != nil {
				return nil, 0, 0, false
			}
			power += exponent
			break scan
		default:
			if c != '0' || len(digits) > 0 {
				digits = append(digits, c)
			}
			if inFraction {
				power--
			}
		}
	}
	significant := bytes.TrimRight(digits, "0")
	return significant, sign, power + int64(len(digits)-len(significant)), true
}

// mix hashes two words under a tag, which keeps the types of values apart.
func mix(tag byte, a, b uint64) uint64 {
	var buf [17]byte
	binary.LittleEndian.PutUint64(buf[:], a)
	binary.LittleEndian.PutUint64(buf[8:], b)
	buf[16] = tag
	return xxhash.Sum64(buf[:])
}
