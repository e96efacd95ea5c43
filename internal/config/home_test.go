package config

import (
	"os"
	"os/user"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func setHome(t *testing.T) string {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("USERPROFILE", home)
	t.Chdir(t.TempDir())
	return home
}

// ~ is expanded in the name of the file and in every path, whichever layer sets it.
func TestHomeInEveryLayer(t *testing.T) {
	home := setHome(t)
	require.NoError(t, os.WriteFile(filepath.Join(home, "node.toml"), []byte(`name = "a"
zone = "~"
data_dir = "~/data"
tls.ca = "~/ca.pem"
`), 0o600))
	given := DefaultType()
	given.Name, given.Entity, given.Strategy = "c", "counter", "~/s.wasm"
	c, err := Load(Options{File: "~/node.toml", Env: []string{"DROVER_TLS_CERT=~/cert.pem"},
		Set: []string{"tls.key=~/key.pem"}, Types: []Type{given}})
	require.NoError(t, err)
	assert.Equal(t, home+"/data", c.DataDir)
	assert.Equal(t, TLS{CA: home + "/ca.pem", Cert: home + "/cert.pem", Key: home + "/key.pem"}, c.TLS)
	assert.Equal(t, home+"/s.wasm", c.Types[0].Strategy)
	assert.Equal(t, "~", c.Zone, "it is no path")
	assert.Empty(t, c.Warnings())
}

// Only a leading ~ or ~USER is expanded.
func TestExpandHome(t *testing.T) {
	home := setHome(t)
	cases := map[string]string{"~": home, "~/a/": home + "/a/", "": "", "a/~/b": "a/~/b", "./~": "./~",
		"~no-such-user/a": "~no-such-user/a"}
	if u, err := user.Current(); err == nil && filepath.Base(u.Username) == u.Username {
		cases["~"+u.Username+"/a"] = u.HomeDir + "/a"
	}
	for path, want := range cases {
		got, err := ExpandHome(path)
		require.NoError(t, err)
		assert.Equal(t, want, got)
	}
}

// A node that has its data in a directory named ~ keeps using it, and says so.
func TestExistingDirectoryNamedTilde(t *testing.T) {
	setHome(t)
	require.NoError(t, os.MkdirAll("~/data", 0o700))
	c, err := Load(Options{Set: []string{"name=a", "data_dir=~/data"}})
	require.NoError(t, err)
	assert.Equal(t, "~/data", c.DataDir)
	require.Len(t, c.Warnings(), 1)
	assert.Contains(t, c.Warnings()[0], `data_dir = "~/data" uses the directory named "~"`)
}
