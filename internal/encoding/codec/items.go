package codec

import (
	"encoding/binary"
	"math"
)

// Heads of CBOR (RFC 8949): three bits say what follows, five how long the number is that comes with it.
const (
	MajorUint     = 0 << 5
	MajorNegative = 1 << 5
	MajorBytes    = 2 << 5
	MajorText     = 3 << 5
	MajorList     = 4 << 5
	MajorMap      = 5 << 5
	MajorTag      = 6 << 5
	majorMask     = 7 << 5

	False       = 0xf4
	True        = 0xf5
	Null        = 0xf6
	undefined   = 0xf7
	float16Head = 0xf9
	float32Head = 0xfa
	Float64Head = 0xfb
)

// AppendHead writes a number as short as can be.
func AppendHead(b []byte, major byte, n uint64) []byte {
	switch {
	case n < 24:
		return append(b, major|byte(n))
	case n <= math.MaxUint8:
		return append(b, major|24, byte(n))
	case n <= math.MaxUint16:
		return binary.BigEndian.AppendUint16(append(b, major|25), uint16(n))
	case n <= math.MaxUint32:
		return binary.BigEndian.AppendUint32(append(b, major|26), uint32(n))
	}
	return binary.BigEndian.AppendUint64(append(b, major|27), n)
}

// ReadHead reads the head at the start of b, which must not be empty. It fails for an indefinite length.
func ReadHead(b []byte) (major byte, n uint64, rest []byte, ok bool) {
	major, short := b[0]&majorMask, b[0]&^majorMask
	switch b = b[1:]; {
	case short < 24:
		return major, uint64(short), b, true
	case short == 24 && len(b) >= 1:
		return major, uint64(b[0]), b[1:], true
	case short == 25 && len(b) >= 2:
		return major, uint64(binary.BigEndian.Uint16(b)), b[2:], true
	case short == 26 && len(b) >= 4:
		return major, uint64(binary.BigEndian.Uint32(b)), b[4:], true
	case short == 27 && len(b) >= 8:
		return major, binary.BigEndian.Uint64(b), b[8:], true
	}
	return 0, 0, nil, false
}

func appendString[S string | []byte](b []byte, major byte, s S) []byte {
	return append(AppendHead(b, major, uint64(len(s))), s...)
}

// AppendInt writes a signed integer.
func AppendInt(b []byte, x int64) []byte {
	if x < 0 {
		return AppendHead(b, MajorNegative, uint64(^x))
	}
	return AppendHead(b, MajorUint, uint64(x))
}

// AppendFloat writes a number in the shortest format that holds it exactly.
func AppendFloat(b []byte, x float64) []byte {
	short := float32(x)
	switch {
	case math.IsNaN(x):
		return append(b, float16Head, 0x7e, 0x00)
	case float64(short) != x:
		return binary.BigEndian.AppendUint64(append(b, Float64Head), math.Float64bits(x))
	}
	if half, ok := halfOf(short); ok {
		return binary.BigEndian.AppendUint16(append(b, float16Head), half)
	}
	return binary.BigEndian.AppendUint32(append(b, float32Head), math.Float32bits(short))
}

// ReadFloat reads a float of any width at the start of b, which must not be empty.
func ReadFloat(b []byte) (x float64, rest []byte, ok bool) {
	switch {
	case b[0] == float16Head && len(b) >= 3:
		return ofHalf(binary.BigEndian.Uint16(b[1:])), b[3:], true
	case b[0] == float32Head && len(b) >= 5:
		return float64(math.Float32frombits(binary.BigEndian.Uint32(b[1:]))), b[5:], true
	case b[0] == Float64Head && len(b) >= 9:
		return math.Float64frombits(binary.BigEndian.Uint64(b[1:])), b[9:], true
	}
	return 0, nil, false
}

// halfOf gives the 16 bits of a number, if they hold it exactly.
func halfOf(x float32) (half uint16, exact bool) {
	bits := math.Float32bits(x)
	sign := uint16(bits >> 16 & 0x8000)
	exponent, fraction := int(bits>>23&0xff)-127, bits&(1<<23-1)
	switch {
	case x == 0:
		return sign, true
	case exponent == 128:
		return sign | 0x7c00, fraction == 0 // infinite
	case exponent > 15 || exponent < -24:
		return 0, false
	case exponent >= -14:
		return sign | uint16(exponent+15)<<10 | uint16(fraction>>13), fraction&(1<<13-1) == 0
	}
	fraction |= 1 << 23
	lost := -1 - exponent // bits: the last one that is left counts 2^-24
	return sign | uint16(fraction>>lost), fraction&(1<<lost-1) == 0
}

func ofHalf(half uint16) float64 {
	exponent, fraction := int(half>>10&0x1f), uint64(half&0x3ff)
	sign := uint64(half&0x8000) << 48
	switch {
	case exponent == 0x1f: // infinity or NaN
		if fraction != 0 {
			fraction |= 0x200 // the library returns a quiet NaN
		}
		return math.Float64frombits(sign | 0x7ff<<52 | fraction<<42)
	case exponent > 0:
		return math.Float64frombits(sign | uint64(exponent-15+1023)<<52 | fraction<<42)
	}
	return math.Copysign(math.Ldexp(float64(fraction), -24), math.Float64frombits(sign))
}
