package redact

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestQueryIsHidden(t *testing.T) {
	const address = "https://host/fn?v=1&code=ab%2Fcd&dG9rZW4="
	assert.Equal(t, "https://host/fn?REDACTED", URL(address))
	assert.Equal(t, "https://host/fn", URL("https://host/fn"))
	assert.Equal(t, "401 for /fn?v=1&code=REDACTED&REDACTED: REDACTED has expired",
		Text("401 for /fn?v=1&code=ab%2Fcd&dG9rZW4=: ab/cd has expired", address))
	assert.Equal(t, "as it was", Text("as it was", "https://host/fn"))
}
