package trace

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
)

// maxAmount bounds a count or a size, so that sums keep their precision.
const maxAmount = 1e15

var errNumber = errors.New("is not a number: want digits, without a sign or a unit")

// A number with a decimal point, and one with a decimal comma. Both may have groups of thousands. Some texts, such as
// 1,234, are both.
var (
	withPoint = regexp.MustCompile(`^\+?(\d*|[1-9]\d{0,2}([, '’\x{a0}\x{202f}]\d{3})+)(\.\d*)?([eE][+-]?\d+)?$`)
	withComma = regexp.MustCompile(`^\+?(\d*|[1-9]\d{0,2}([. '’\x{a0}\x{202f}]\d{3})+)(,\d*)?([eE][+-]?\d+)?$`)
)

func (s *style) noteNumber(text string) {
	if strings.ContainsAny(text, ".,") {
		point, comma := withPoint.MatchString(text), withComma.MatchString(text)
		s.decimalPoint, s.decimalComma = s.decimalPoint || point && !comma, s.decimalComma || comma && !point
	}
}

func isDigits(text string) bool {
	return text != "" && !strings.ContainsFunc(text, func(r rune) bool { return r < '0' || r > '9' })
}

// number reads a number that is not negative, and refuses one whose separator the file does not explain.
func (f *file) number(text string) (float64, error) {
	return parseNumber(text, func() (comma bool, err error) {
		s := f.findStyle()
		if s.decimalPoint == s.decimalComma {
			return false, errors.New("may have a decimal or a thousands separator: export numbers without thousands " +
				"separators, and with more or fewer than three decimals")
		}
		return s.decimalComma, nil
	})
}

// parseNumber reads a number. It asks whether the comma is the decimal separator if the text could have either.
func parseNumber(text string, isDecimalComma func() (bool, error)) (float64, error) {
	if !isDigits(text) {
		point, comma := withPoint.MatchString(text), withComma.MatchString(text)
		if !point && !comma {
			return 0, errNumber
		}
		if point && comma && strings.ContainsAny(text, "eE") { // a mantissa has no thousands
			comma = strings.Contains(text, ",")
		} else if point && comma && strings.ContainsAny(text, ".,") {
			var err error
			if comma, err = isDecimalComma(); err != nil {
				return 0, err
			}
		}
		text = strings.Map(func(r rune) rune {
			switch {
			case r == ',' && comma, r == '.' && !comma:
				return '.'
			case r >= '0' && r <= '9', strings.ContainsRune("eE+-", r):
				return r
			}
			return -1
		}, text)
	}
	x, err := strconv.ParseFloat(text, 64)
	if err != nil {
		return 0, errNumber
	}
	return x, nil
}

// amount reads a count or a size.
func (f *file) amount(text string) (float64, error) {
	x, err := f.number(text)
	if x > maxAmount {
		return 0, errors.New("is too large: at most 1e15")
	}
	return x, err
}
