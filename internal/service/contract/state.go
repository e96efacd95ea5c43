package contract

import (
	"unicode/utf8"

	"github.com/droverhq/drover/internal/base/jsonscan"
)

// IsState reports whether a text can be sent to a service as a state.
func IsState(text []byte) bool {
	return len(text) <= MaxState && utf8.Valid(text) && jsonscan.Valid(text)
}
