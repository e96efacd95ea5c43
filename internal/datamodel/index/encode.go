package index

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"math"
	"math/big"
	"strconv"

	"github.com/droverhq/drover/internal/encoding/jsonscan"
)

// A value is encoded so that bytes compare like values, and no encoding is a prefix of another. It begins with its
// type. All bytes of a descending field are inverted.
//
//	null     1
//	boolean  2, then 0 or 1
//	number   3, the nearest float64 (8), then 1; or 0 or 2 and the integer remainder (8), if that is not zero
//	string   4, its bytes plus 2 each, then 0; or, beyond MaxString bytes, the first ones, 1 and a hash (16)
const (
	typeNull = iota + 1
	typeBoolean
	typeNumber
	typeString
)

// MaxString is the number of bytes by which strings are ordered.
const MaxString = 100

func isScalar(text []byte) bool { return len(text) > 0 && text[0] != '{' && text[0] != '[' }

// appendValue appends the encoding of a JSON scalar.
func (f Field) appendValue(b, text []byte) []byte {
	start := len(b)
	switch text[0] {
	case 'n':
		b = append(b, typeNull)
	case 'f':
		b = append(b, typeBoolean, 0)
	case 't':
		b = append(b, typeBoolean, 1)
	case '"':
		b = appendString(append(b, typeString), jsonscan.Unquote(text))
	default:
		b = appendNumber(append(b, typeNumber), string(text))
	}
	for i := start; f.Descending && i < len(b); i++ {
		b[i] = ^b[i]
	}
	return b
}

func appendString(b, s []byte) []byte {
	for i, c := range s {
		if i == MaxString || c > 0xfd { // UTF-8 has no such byte
			sum := sha256.Sum256(s)
			return append(append(b, 1), sum[:16]...)
		}
		b = append(b, c+2)
	}
	return append(b, 0)
}

func appendNumber(b []byte, text string) []byte {
	f, _ := strconv.ParseFloat(text, 64) // beyond its range, infinity
	bits := math.Float64bits(f) | 1<<63  // also for -0
	if f < 0 {
		bits = ^bits
	}
	rest := remainder(text, f)
	b = append(binary.BigEndian.AppendUint64(b, bits), byte(1+cmp.Compare(rest, 0)))
	if rest == 0 {
		return b
	}
	return binary.BigEndian.AppendUint64(b, uint64(rest))
}

// remainder returns what f has lost of an integer of up to 30 digits.
func remainder(text string, f float64) int64 {
	if math.Abs(f) < 1<<53 || math.Abs(f) > 1e30 || len(text) > 64 {
		return 0
	}
	exact, _ := new(big.Rat).SetString(text) // it is a JSON number of moderate size
	exact.Sub(exact, new(big.Rat).SetFloat64(f))
	return new(big.Int).Quo(exact.Num(), exact.Denom()).Int64()
}
