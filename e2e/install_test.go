//go:build linux

package e2e

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/mod/module"
	"golang.org/x/mod/zip"

	"github.com/droverhq/drover/internal/base/buildinfo"
)

// TestLongInstalledWithoutACheckout does what README.md tells somebody who has Go and no checkout: it installs the
// program from the module, starts a first node, and writes a strategy. A folder that is laid out as a module proxy
// takes the place of the network.
func TestLongInstalledWithoutACheckout(t *testing.T) {
	beside(t)
	const version = buildinfo.Release
	home := t.TempDir()
	manual := read(t, "../README.md") + read(t, "strategies/go.md")
	bin := filepath.Join(home, "go", "bin")
	drover := filepath.Join(bin, "drover")
	cached := strings.TrimSpace(string(output(t, exec.Command("go", "env", "GOMODCACHE"))))
	run := func(goproxy, line string) string {
		t.Helper()
		require.Contains(t, manual, line+"\n", "README.md or go.md says so")
		cmd := exec.CommandContext(t.Context(), "sh", "-c", line)
		cmd.Dir = home
		cmd.Env = append(os.Environ(),
			"PATH="+bin+string(os.PathListSeparator)+os.Getenv("PATH"),
			"GOPATH="+filepath.Join(home, "go"), "GOBIN=", "GOMODCACHE=", "GOWORK=off",
			"GOPROXY="+goproxy, "GONOPROXY=none", "GOPRIVATE=", "GOSUMDB=off",
			// What was compiled before is compiled the same way with another module cache, thanks to -trimpath.
			"GOFLAGS=-mod=mod -modcacherw -trimpath",
		)
		return string(output(t, cmd))
	}

	proxy := filepath.Join(home, "proxy")
	publish(t, proxy, version)
	run("file://"+proxy+",file://"+filepath.Join(cached, "cache", "download"),
		"go install github.com/droverhq/drover/cmd/drover@latest")
	var info struct{ Version string }
	require.NoError(t, json.Unmarshal(output(t, exec.Command(drover, "version", "--json")), &info))
	assert.Equal(t, version, info.Version)

	run("off", "drover config example > node.toml")
	a := newCluster(t).add("a")
	a.binary, a.config, a.cold = drover, filepath.Join(home, "node.toml"), true
	a.start()
	a.awaitReady()
	var reply map[string]any
	a.must(http.MethodPost, "/entities/counter/user-42", []byte(`{"add":2}`), &reply)
	require.Equal(t, map[string]any{"value": 2.0}, reply)
	a.terminate()

	run("off", "drover strategy new mine --lang go")
	assert.Contains(t, run("off", "make -C mine"), "0 failed")
	run("off", "drover strategy vendor mine --harness")
	dependencies := "file://" + filepath.Join(cached, "cache", "download") // without Drover itself
	assert.Regexp(t, `(?s)ok\s+example.org/mine.*0 failed`, run(dependencies, "make -C mine"))
}

// publish lays a folder out as a module proxy that has this tree as its only version. The tree has to keep the rules
// of modules: no links, no two names that differ in case alone, and bounds on sizes.
func publish(t *testing.T, proxy, version string) {
	t.Helper()
	m := module.Version{Path: "github.com/droverhq/drover", Version: version}
	var files []zip.File
	for _, name := range tracked(t, "..") {
		files = append(files, treeFile(name))
	}
	checked, err := zip.CheckFiles(files)
	require.NoError(t, err)
	require.Contains(t, checked.Valid, "cmd/drover/main.go")
	var packed bytes.Buffer
	require.NoError(t, zip.Create(&packed, m, files))

	dir := filepath.Join(proxy, filepath.FromSlash(m.Path), "@v")
	require.NoError(t, os.MkdirAll(dir, 0o700))
	for name, data := range map[string][]byte{
		"list":            []byte(version + "\n"),
		version + ".info": []byte(`{"Version":"` + version + `"}`),
		version + ".mod":  []byte(read(t, "../go.mod")),
		version + ".zip":  packed.Bytes(),
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), data, 0o600))
	}
}

// tracked lists the files that git knows in a checkout, by their paths in it. What lies there besides is its user's.
func tracked(t *testing.T, checkout string) (files []string) {
	t.Helper()
	for name := range strings.SplitSeq(string(output(t, exec.Command("git", "-C", checkout, "ls-files", "-z"))),
		"\x00") {
		if _, err := os.Lstat(filepath.Join(checkout, name)); name != "" && err == nil {
			files = append(files, name)
		}
	}
	return files
}

// treeFile is a file of this tree, by its path from the root.
type treeFile string

// Path implements zip.File, as do the following.
func (f treeFile) Path() string { return string(f) }

func (f treeFile) Lstat() (os.FileInfo, error) { return os.Lstat(filepath.Join("..", string(f))) }

func (f treeFile) Open() (io.ReadCloser, error) { return os.Open(filepath.Join("..", string(f))) }

// output runs a command that has to end well, and gives what it prints.
func output(t *testing.T, cmd *exec.Cmd) []byte {
	t.Helper()
	var said bytes.Buffer
	cmd.Stderr = &said
	out, err := cmd.Output()
	require.NoError(t, err, "%s: %s%s", cmd, out, &said)
	return out
}
