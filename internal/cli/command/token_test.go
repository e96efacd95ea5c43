package command

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestTokenFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "tokens")
	t.Setenv("DROVER_TOKEN_FILE", path)
	t.Setenv("DROVER_TOKEN", "")
	_, err := findToken("")
	require.ErrorIs(t, err, os.ErrNotExist)

	for _, c := range []struct{ file, variable, flag, want string }{
		{file: "only", want: "only"},
		{file: "# comment\r\n\r\n first \r\nsecond\r\n", want: "first"},
		{file: "file", variable: "variable", want: "variable"},
		{file: "file", variable: "variable", flag: "flag", want: "flag"},
		{file: "# none\n"},
	} {
		require.NoError(t, os.WriteFile(path, []byte(c.file), 0o600))
		t.Setenv("DROVER_TOKEN", c.variable)
		token, err := findToken(c.flag)
		assert.Equal(t, c.want, token)
		assert.Equal(t, c.want == "", err != nil, c.file)
	}
}

func TestFollowTokenKeepsTheLastGoodOne(t *testing.T) {
	path := filepath.Join(t.TempDir(), "tokens")
	t.Setenv("DROVER_TOKEN_FILE", path)
	t.Setenv("DROVER_TOKEN", "")
	var log strings.Builder
	read := Nodes{Token: "old"}.FollowToken(slog.New(slog.NewTextHandler(&log, nil)))
	for _, c := range [][2]string{{"", "old"}, {"# none", "old"}, {"new\n", "new"}, {"", "new"}, {"é", "new"}} {
		require.NoError(t, os.WriteFile(path, []byte(c[0]), 0o600))
		token, err := read()
		require.NoError(t, err)
		assert.Equal(t, c[1], token)
	}
	assert.Equal(t, 2, strings.Count(log.String(), "level=WARN"), "once for each time that the file is unusable")
}

func TestWorkerDoesNotStartWithAnInvalidToken(t *testing.T) {
	t.Setenv("DROVER_TOKEN", "top secret")
	_, err := AddNodeFlags(&cobra.Command{})()
	require.Error(t, err)
	assert.NotContains(t, err.Error(), "secret")
}
