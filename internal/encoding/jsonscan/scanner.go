// Package jsonscan reads JSON text in place. It shows what encoding/json hides: the order of members, duplicate keys,
// and the exact spelling of numbers and strings. It imports no other package of Drover.
package jsonscan

import (
	"encoding/binary"
	"math/bits"
)

// maxDepth is the nesting limit of encoding/json.
const maxDepth = 10_000

// Scanner reads one JSON value and accepts the same texts as json.Valid. After a syntax error all loops end, and the
// methods return nothing. The caller checks Done once, at the end:
//
//	for more := s.Open(); more; more = s.Next('}') {
//		key, value := s.Key(), s.Skip()
//	}
//	valid := s.Done()
type Scanner struct {
	text   []byte
	pos    int
	depth  int
	failed bool
	spaces bool // it has passed white space
}

// New returns a scanner at the start of text.
func New(text []byte) Scanner { return Scanner{text: text} }

// Valid reports whether text is one JSON value.
func Valid(text []byte) bool {
	s := New(text)
	s.Skip()
	return s.Done()
}

// IsCompact reports whether text is valid, and has no white space outside of its strings.
func IsCompact(text []byte) bool {
	s := New(text)
	s.Skip()
	return s.Done() && !s.spaces
}

// Offset returns the number of bytes read.
func (s *Scanner) Offset() int { return s.pos }

// Done reports whether the text was valid so far and only whitespace remains.
func (s *Scanner) Done() bool {
	s.Peek()
	return !s.failed && s.pos == len(s.text)
}

func (s *Scanner) fail() { s.failed, s.pos = true, len(s.text) }

// Peek skips whitespace and returns the first byte of the next token, or 0 at the end of the text.
func (s *Scanner) Peek() byte {
	if s.pos < len(s.text) && s.text[s.pos] > ' ' {
		return s.text[s.pos]
	}
	for ; s.pos < len(s.text); s.pos++ {
		if c := s.text[s.pos]; c != ' ' && c != '\n' && c != '\t' && c != '\r' {
			return c
		}
		s.spaces = true
	}
	return 0
}

// Open enters the object or array that Peek has announced, and reports whether it has an element.
func (s *Scanner) Open() bool {
	closer := byte('}')
	if s.Peek() == '[' {
		closer = ']'
	}
	s.pos++
	if s.depth++; s.depth > maxDepth {
		s.fail()
		return false
	}
	return s.Peek() != closer || s.Next(closer)
}

// Next reports whether another element follows. If none does, it reads closer, which is '}' or ']'.
func (s *Scanner) Next(closer byte) bool {
	switch s.Peek() {
	case ',':
		s.pos++
		return true
	case closer:
		s.pos++
		s.depth--
	default:
		s.fail()
	}
	return false
}

// Key reads a member's key and the colon. It returns the key as written, with its quotes.
func (s *Scanner) Key() []byte {
	if s.Peek() == '"' {
		start := s.pos
		s.skipString()
		key := s.text[start:s.pos]
		if s.Peek() == ':' {
			s.pos++
			return key
		}
	}
	s.fail()
	return nil
}

// Skip reads a value and returns it as written.
func (s *Scanner) Skip() []byte {
	c := s.Peek()
	start := s.pos
	switch c {
	case '{':
		for more := s.Open(); more; more = s.Next('}') {
			s.Key()
			s.Skip()
		}
	case '[':
		for more := s.Open(); more; more = s.Next(']') {
			s.Skip()
		}
	case '"':
		s.skipString()
	case 't':
		s.skipWord("true")
	case 'f':
		s.skipWord("false")
	case 'n':
		s.skipWord("null")
	default:
		s.skipNumber()
	}
	if s.failed {
		return nil
	}
	return s.text[start:s.pos]
}

func (s *Scanner) skipWord(word string) {
	if end := s.pos + len(word); end <= len(s.text) && string(s.text[s.pos:end]) == word {
		s.pos = end
		return
	}
	s.fail()
}

func (s *Scanner) skipString() {
	text := s.text
	for i := s.pos + 1; i < len(text); i++ {
		for ; i+8 < len(text); i += 8 {
			if special := specialBytes(binary.LittleEndian.Uint64(text[i:])); special != 0 {
				i += bits.TrailingZeros64(special) / 8
				break
			}
		}
		if text[i] < ' ' {
			break
		}
		switch text[i] {
		case '"':
			s.pos = i + 1
			return
		case '\\':
			if _, ok := codeUnit(text[i:]); !ok && (i+1 == len(text) || shortEscapes[text[i+1]] == 0) {
				s.fail()
				return
			}
			i++
		}
	}
	s.fail()
}

// specialBytes returns a mask whose lowest set bit is in the first quote, backslash or control character.
// Subtracting n from a byte below n sets its high bit.
func specialBytes(word uint64) uint64 {
	const each = 0x0101010101010101
	quotes, backslashes := word^(each*'"'), word^(each*'\\')
	return ((quotes - each) | (backslashes - each) | (word - each*' ')) &^ word & (each << 7)
}

func (s *Scanner) skipNumber() {
	s.accept('-')
	if !s.accept('0') {
		s.skipDigits()
	}
	if s.pos == len(s.text) || s.text[s.pos] != '.' && s.text[s.pos]|0x20 != 'e' {
		return // an integer
	}
	if s.accept('.') {
		s.skipDigits()
	}
	if s.accept('e') || s.accept('E') {
		_ = s.accept('+') || s.accept('-')
		s.skipDigits()
	}
}

func (s *Scanner) accept(c byte) bool {
	if s.pos == len(s.text) || s.text[s.pos] != c {
		return false
	}
	s.pos++
	return true
}

// skipDigits reads at least one digit.
func (s *Scanner) skipDigits() {
	start := s.pos
	for s.pos < len(s.text) && s.text[s.pos] >= '0' && s.text[s.pos] <= '9' {
		s.pos++
	}
	if s.pos == start {
		s.fail()
	}
}
