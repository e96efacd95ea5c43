package dev

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestWebCommands(t *testing.T) {
	assert.Equal(t, []string{"npm run -s drover:web"}, webCommands("../../../sdk/typescript/page"))
	dir := t.TempDir()
	assert.Empty(t, webCommands(dir))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "package.json"), []byte(`{"scripts":{"web":"vite"}}`), 0o600))
	assert.Empty(t, webCommands(dir), "an existing project runs nothing new")
}
