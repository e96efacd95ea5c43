package config

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestTokenNames(t *testing.T) {
	const one, two = "0123456789abcdef", "name=released:token=with@signs"
	h := HTTP{AdminTokenFile: "admin"}
	got, err := h.ParseTokens([][]byte{[]byte(one + "\tas zoë@example.org\r\n" + two + "\n")}, Tokens{})
	require.NoError(t, err)
	assert.Equal(t, Tokens{Admin: []Secret{one, two}, Names: map[Secret]string{one: "zoë@example.org"}}, got)

	got, err = h.ParseTokens([][]byte{[]byte(one + "\n")}, got)
	require.NoError(t, err)
	assert.Empty(t, got.Names, "a reload forgets a name")

	for _, text := range []string{
		" as somebody@example.org", "short as somebody@example.org", one + " ada", one + " as ",
		one + " as a b", one + " as a\n" + one + " as b",
	} {
		_, err := h.ParseTokens([][]byte{[]byte(text + "\n")}, Tokens{})
		require.Error(t, err, text)
		assert.NotContains(t, err.Error(), one)
	}
}
