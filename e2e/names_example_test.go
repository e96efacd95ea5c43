//go:build linux

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"filippo.io/age"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
)

// awaitRunningNames waits until a type has so many names, and all of them run.
func (s *devSession) awaitRunningNames(typ string, n int) (v spec.NamesView) {
	s.t.Helper()
	eventually(s.t, fmt.Sprint(n, " names run"), func() error {
		v = spec.NamesView{}
		err := s.get("/shards/"+typ+"?state=running&limit=10000", &v)
		if err == nil && (len(v.Shards) != n || v.Total != n) {
			return fmt.Errorf("%d of %d run", len(v.Shards), v.Total)
		}
		return err
	})
	return v
}

func needPrograms(t *testing.T, programs ...string) {
	for _, name := range programs {
		if _, err := exec.LookPath(name); err != nil {
			require.Empty(t, os.Getenv("ALL_LANGUAGES"), "%s is not installed", name)
			t.Skip("needs " + name)
		}
	}
}

// A named project runs the names of its file, and follows an edit of that.
func TestNamedWorkerProjects(t *testing.T) {
	beside(t)
	for _, language := range []string{"shell", "python", "go", "typescript"} {
		t.Run(language, func(t *testing.T) {
			if language != "shell" && os.Getenv("ALL_LANGUAGES") == "" {
				t.Skip("ALL_LANGUAGES is not set")
			}
			home := filepath.Join(t.TempDir(), "camera")
			cli(t, "worker", "new", home, "--lang", language, "--named")
			s := startDev(t, home, 1)
			if language == "typescript" {
				s.awaitInstall()
			}
			s.await(`shard oslo starts .*https://oslo.example`)
			s.save("camera.jsonl", `{"name":"a b","data":{"url":"new"}}`)
			s.await(`shard a b starts .*new`)
			s.awaitRunningNames("camera", 1)
		})
	}
}

// A restart applies the edits of the file, and keeps the names that were put by hand.
func TestDevKeepsTheNamesThatWerePut(t *testing.T) {
	beside(t)
	home := filepath.Join(t.TempDir(), "camera")
	cli(t, "worker", "new", home, "--lang", "shell", "--named")
	s := startDev(t, home, 1)
	s.awaitRunningNames("camera", 6)
	cli(t, "shard", "put", "camera", "mine", "--address", s.http)
	s.interrupt()

	s.save("camera.jsonl", `{"name":"new"}`)
	s = startDev(t, home, 1)
	s.await(`shard new starts`)
	require.Equal(t, "{\"name\":\"mine\"}\n{\"name\":\"new\"}",
		strings.TrimSpace(cli(t, "shard", "list", "camera", "--lines", "--address", s.http)))
}

// The commands encrypt a list with its backup, and count its names.
func TestEncryptedBackupOfNames(t *testing.T) {
	beside(t)
	dir := t.TempDir()
	home, file, keyFile := filepath.Join(dir, "camera"), filepath.Join(dir, "a.backup"), filepath.Join(dir, "key")
	key, err := age.GenerateHybridIdentity()
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(keyFile, []byte(key.String()), 0o600))
	cli(t, "worker", "new", home, "--lang", "shell", "--named")
	old := startDev(t, home, 1)
	old.awaitRunningNames("camera", 6)
	cli(t, "shard", "pause", "camera", "oslo", "--address", old.http)
	cli(t, "cluster", "backup", file, "--recipient", key.Recipient().String(), "--address", old.http)
	require.True(t, strings.HasPrefix(readWhole(t, file), "age-encryption.org/"))
	require.Contains(t, cli(t, "cluster", "restore", file, "--check", "--identity", keyFile),
		"camera, 6 names: 1 paused, 0 pinned")

	cli(t, "shard", "sync", "camera", os.DevNull, "--delete", "--confirm", "--address", old.http)
	cli(t, "cluster", "restore", file, "--identity", keyFile, "--type", "camera", "--address", old.http)
	require.Contains(t, cli(t, "shard", "list", "camera", "--state", "paused", "--address", old.http), "oslo")
}

// The steps of examples/sites/README.md. A psql that dies after some of its rows deletes nothing.
func TestSitesExample(t *testing.T) {
	beside(t)
	needPrograms(t, "psql", "python3")
	db, home, tools := pgtest.Start(t), copyOfExample(t, "sites"), t.TempDir()
	db.SQL(readWhole(t, "../examples/sites/sites.sql"))
	ports := map[string]int{"blog": freePorts(t), "docs": freePorts(t), "shop": freePorts(t)}
	for name, port := range ports {
		db.SQL(fmt.Sprintf("UPDATE sites SET port = %d WHERE name = '%s'", port, name))
	}
	awaitSite := func(port int, serves bool) {
		t.Helper()
		eventually(t, fmt.Sprint("port ", port, " serves: ", serves), func() error {
			const fetch = "import sys, urllib.request as r; assert b'row' in r.urlopen(sys.argv[1]).read()"
			err := exec.Command("python3", "-c", fetch, fmt.Sprint("http://127.0.0.1:", port)).Run()
			if (err == nil) != serves {
				return errNotYet
			}
			return nil
		})
	}
	psql, _ := exec.LookPath("psql")
	cutOff := filepath.Join(tools, "cut-off") // while this file exists, psql dies in the middle of its output
	wrapper := fmt.Sprintf("#!/bin/sh\n[ -e %s ] || exec %s \"$@\"\n%[2]s \"$@\" | head -c 70; exit 2", cutOff, psql)
	require.NoError(t, os.WriteFile(filepath.Join(tools, "psql"), []byte(wrapper), 0o700))
	s := startDev(t, home, 1, "--also", fmt.Sprintf(`PATH=%s:"$PATH" DATABASE_URL='%s' ./sync.sh`, tools, db.URL))
	s.awaitRunningNames("site", 3)
	awaitSite(ports["blog"], true)
	awaitSite(ports["docs"], true)

	require.NoError(t, os.WriteFile(cutOff, nil, 0o600))
	s.await("it is cut off")
	s.awaitRunningNames("site", 3)
	require.NoError(t, os.Remove(cutOff))

	moved := freePorts(t)
	db.SQL(fmt.Sprintf("UPDATE sites SET port = %d WHERE name = 'blog'; DELETE FROM sites WHERE name = 'docs'", moved))
	awaitSite(moved, true)
	awaitSite(ports["blog"], false)
	awaitSite(ports["docs"], false)
}

// The connectors of docs/workers/names.md run from its blocks, each on a worker that it may use.
func TestNamesPage(t *testing.T) {
	beside(t)
	needPrograms(t, "psql", "python3")
	page := readWhole(t, "../docs/workers/names.md")
	block := func(begin string) string {
		return regexp.MustCompile("(?s)```\\w+\n(" + regexp.QuoteMeta(begin) + ".*?)```").FindStringSubmatch(page)[1]
	}
	db, home := pgtest.Start(t), filepath.Join(t.TempDir(), "project")
	db.SQL(block("CREATE TABLE") + "INSERT INTO connectors " +
		"SELECT 'c' || i, 'https://' || i, i % 10 = 0, i % 25 = 0 FROM generate_series(1, 2000) i")
	cli(t, "worker", "new", home, "--lang", "python", "--named")
	files := map[string]string{"node.toml": block("[[type]]"), "sync.sh": block("psql"), "worker.py": block("import")}
	require.Less(t, strings.Count(files["node.toml"]+files["sync.sh"]+files["worker.py"], "\n"), 25)
	files["connector.py"] = "def poll(name, url, epoch):\n    if name == 'c7': print('polled', url)\n    return 10\n"
	for name, text := range files {
		require.NoError(t, os.WriteFile(filepath.Join(home, name), []byte(text), 0o600))
	}
	s := startDev(t, home, 1,
		"--also", fmt.Sprintf(`PATH=%s:"$PATH" DATABASE_URL='%s' sh sync.sh`, filepath.Dir(drover), db.URL),
		"--worker", `export REGION=eu SIZE=small; case $DROVER_WORKER in w1) SIZE=large;; w3) REGION=us;; esac; `+
			"exec python3 worker.py")
	permitted := map[string]string{"": "w1 w2 w3", "region=eu": "w1 w2"}
	rules := map[string]bool{}
	for _, shard := range s.awaitRunningNames("connector", 2000).Shards {
		require.Contains(t, "w1 "+permitted[shard.Require], string(shard.Owner), shard.Name)
		rules[shard.Require] = true
	}
	require.Len(t, rules, 4)
	s.await("polled https://7")
}
