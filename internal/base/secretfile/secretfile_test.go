package secretfile

import (
	"encoding/json"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSharedCases(t *testing.T) {
	text, err := os.ReadFile("../../../sdk/conformance/secrets.json")
	require.NoError(t, err)
	var cases []struct {
		Name    string
		Base64  []byte
		Secrets []string
	}
	require.NoError(t, json.Unmarshal(text, &cases))
	for _, c := range cases {
		secrets, _ := Parse(c.Base64)
		require.Len(t, secrets, len(c.Secrets), c.Name)
		for i, secret := range secrets {
			require.Equal(t, c.Secrets[i], string(secret), c.Name)
		}
	}
}

// No file yields a comment, or a key that HMAC treats as empty.
func FuzzParse(f *testing.F) {
	f.Add([]byte("# a\n\x00\nb"))
	f.Fuzz(func(t *testing.T, contents []byte) {
		secrets, _ := Parse(contents)
		for _, secret := range secrets {
			require.Regexp(t, `^[^#\x00]`, string(secret))
		}
	})
}
