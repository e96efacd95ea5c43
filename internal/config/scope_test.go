package config

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestScopes(t *testing.T) {
	const token = "0123456789abcdef0123"
	const named = " for " + token + " as job"
	const line = "allow read types=conversation,tenant prefix=a%20long-tenant-name:" + named + "\r\n"
	parse := func(text string) (Tokens, error) {
		return HTTP{ClientTokenFile: "client"}.ParseTokens([][]byte{[]byte(text)}, Tokens{})
	}
	want := &Scope{Types: []string{"conversation", "tenant"}, Prefix: "a long-tenant-name:", ReadOnly: true}
	for end := 1; end <= len(line); end++ {
		got, err := parse(line[:end])
		if err == nil || end == len(line) {
			assert.Equal(t, []Secret{token}, got.Client, "a partly written file: %q", line[:end])
			assert.Equal(t, want, got.Scopes[token], line[:end])
		}
	}
	for _, text := range []string{
		"allow" + named, "allow read prefix=" + named, "allow read types=" + named, "allow read types=a," + named,
		"allow read prefix=%" + named, `allow read prefix="a"` + named, "allow read type=a" + named,
		"allow read for " + token, "allow read prefix=0123456789abcdef for  as job", "allow read" + named + "!",
		token + " as job allow read", line + token, token + "\n" + line, line + "allow write" + named,
	} {
		_, err := parse(text + "\n")
		require.Error(t, err, text)
		assert.NotContains(t, err.Error(), token)
	}
	for _, h := range []HTTP{{AdminTokenFile: "f"}, {ReadTokenFile: "f"}, {ClientTokenFile: "f", AdminToken: token}} {
		_, err := h.ParseTokens([][]byte{[]byte(line)}, Tokens{})
		assert.Error(t, err)
	}
}
