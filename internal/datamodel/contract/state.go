package contract

import (
	"bytes"
	"slices"
	"unicode/utf8"

	"github.com/droverhq/drover/internal/encoding/jsonscan"
)

// MaxUpgradedState is the most bytes that an upgrade may give a state.
const MaxUpgradedState = 4 << 20

// StateLimit returns the most bytes that a state of a version may have, if it replaces a stored one. An upgrade may
// exceed MaxState, or no command could shrink the upgraded state. A state above MaxState may not grow.
func StateLimit(storedVersion int, stored []byte, version int) int {
	if stored != nil && version > storedVersion {
		return MaxUpgradedState
	}
	return max(MaxState, len(stored))
}

// OneLine removes the line breaks of valid JSON, which can only be white space.
func OneLine(text []byte) []byte {
	if bytes.IndexByte(text, '\n') < 0 && bytes.IndexByte(text, '\r') < 0 {
		return text
	}
	return slices.DeleteFunc(slices.Clone(text), func(c byte) bool { return c == '\r' || c == '\n' })
}

// IsState reports whether a text can be sent to a service as a state.
func IsState(text []byte) bool {
	return len(text) <= MaxUpgradedState && utf8.Valid(text) && jsonscan.Valid(text)
}
