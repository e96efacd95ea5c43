//go:build linux

package packaging

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// image is what the Dockerfile makes: files, and what a container starts with.
type image struct {
	root       string
	env        []string
	entrypoint []string
	command    []string
	health     []string
	user       string
}

func imageDir(t *testing.T) string { return filepath.Join(work, t.Name(), "image") }

// buildImage does by hand what `docker build` does with the Dockerfile, since no engine is needed for it: the steps of
// the first stage run below a copy of this machine's files, and the second stage takes files from there. What is
// downloaded elsewhere is here: Go, and the modules, which it fetches first.
func buildImage(t *testing.T) *image {
	t.Helper()
	file, err := os.ReadFile("Dockerfile")
	require.NoError(t, err)
	text := regexp.MustCompile(`(?m)^#.*\n`).ReplaceAllString(string(file), "")
	text = strings.ReplaceAll(text, "\\\n", " ")

	dir := imageDir(t)
	build := filepath.Join(dir, "build")
	img := &image{root: filepath.Join(dir, "image")}
	checkout, err := filepath.Abs("..")
	require.NoError(t, err)
	caches, err := exec.Command("go", "env", "GOMODCACHE", "GOCACHE").Output()
	require.NoError(t, err)
	fetch := exec.Command("go", "mod", "download") // a build fetches what it needs, and that is less
	fetch.Dir = checkout
	out, err := fetch.CombinedOutput()
	require.NoError(t, err, "%s", out)
	modules, cache, _ := strings.Cut(strings.TrimSpace(string(caches)), "\n")
	require.NoError(t, do(`mkdir -p `+dir+`
		mount -t tmpfs -o mode=755 none `+dir+`
		cd `+dir+`
		mkdir image build up work
		cd build
		mkdir usr etc src tmp dev proc modules cache
		for d in bin sbin lib lib64; do ln -s usr/$d $d; done
		for d in usr etc dev proc; do mount --bind /$d $d; done
		mount --bind `+modules+` modules
		mount --bind `+cache+` cache
		mount -t overlay none -o lowerdir=`+checkout+`,upperdir=../up,workdir=../work src`))

	copied := regexp.MustCompile(`^--from=build (?:--chown=(\S+) )?(\S+) (\S+)$`)
	for line := range strings.Lines(text) {
		word, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		list := func() (out []string) {
			require.NoError(t, json.Unmarshal([]byte(rest), &out), line)
			return out
		}
		switch word {
		case "FROM":
			if !strings.HasSuffix(rest, " AS build") {
				require.Equal(t, "scratch", rest)
			}
		case "RUN":
			run := exec.Command("chroot", build, "env", "-i", "PATH=/usr/local/go/bin:/usr/bin", "HOME=/tmp",
				"VERSION=v1.0.0", "REVISION=0123456789abcdef",
				"GOMODCACHE=/modules", "GOCACHE=/cache", "GOPROXY=off", "GOTOOLCHAIN=local", "sh", "-ec", "cd /src && "+
					rest)
			out, err := run.CombinedOutput()
			require.NoError(t, err, "%s: %s", rest, out)
		case "COPY":
			m := copied.FindStringSubmatch(rest)
			if m == nil { // the checkout is there
				continue
			}
			to := filepath.Join(img.root, m[3])
			require.NoError(t, do("mkdir -p "+to+" && cp -a "+filepath.Join(build, m[2])+"/. "+to))
			if m[1] != "" {
				require.NoError(t, do("chown -R "+m[1]+" "+to))
			}
		case "ENV":
			img.env = append(img.env, strings.Fields(rest)...)
		case "USER":
			img.user = rest
		case "ENTRYPOINT":
			img.entrypoint = list()
		case "CMD":
			img.command = list()
		case "HEALTHCHECK":
			_, rest, _ = strings.Cut(rest, " CMD ")
			img.health = list()
		case "", "ARG", "WORKDIR", "VOLUME", "EXPOSE":
		default:
			t.Fatalf("the Dockerfile has a step that this test does not know: %s", line)
		}
	}
	require.NoError(t, do(img.root+"/usr/bin/drover version | grep 'v1.0.0 .*0123456789abcdef'"))
	return img
}
