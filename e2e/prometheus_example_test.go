//go:build linux

package e2e

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// scrapeStatus is what the example's targets report.
type scrapeStatus struct {
	Samples, Gaps            map[string]int
	Unscraped, Twice, Missed int
}

// requireNoGap fails if a step has missed scrapes between two servers, unless the former is the dead one. A pause of
// the machine uses up the old server's linger, so a step in which each target missed a scrape otherwise is not judged.
func requireNoGap(t *testing.T, before, after scrapeStatus, dead string) {
	t.Helper()
	const targets = 300
	gaps, others := 0, after.Missed-before.Missed
	for server, total := range after.Gaps {
		added := max(total-before.Gaps[server], 0)
		others -= added
		if server != dead {
			gaps += added
		}
	}
	if others >= targets && !*bounds {
		t.Logf("the machine has paused and missed %d scrapes, so %d in gaps are not judged", others, gaps)
		return
	}
	require.Zero(t, gaps, "handoffs have missed scrapes: the gaps went from %v to %v", before.Gaps, after.Gaps)
}

// copyOfExample returns a module with the files of an example.
func copyOfExample(t *testing.T, name string) string {
	root, err := filepath.Abs("..")
	require.NoError(t, err)
	home := t.TempDir()
	require.NoError(t, os.CopyFS(home, os.DirFS(filepath.Join(root, "examples", name))))
	const module = "github.com/droverhq/drover"
	mod := strings.Replace(readWhole(t, "../go.mod"), module, "example", 1)
	mod += fmt.Sprintf("require %s v0.0.0\nreplace %[1]s => %q\n", module, root)
	require.NoError(t, os.WriteFile(filepath.Join(home, "go.mod"), []byte(mod), 0o600))
	require.NoError(t, os.WriteFile(filepath.Join(home, "go.sum"), []byte(readWhole(t, "../go.sum")), 0o600))
	return home
}

// configuredShards returns how many shards are in the configuration of some server of the example.
func configuredShards(t *testing.T, home string) int {
	files, err := filepath.Glob(filepath.Join(home, "data-w*", "prometheus.yml"))
	require.NoError(t, err)
	jobs, job := map[string]bool{}, regexp.MustCompile(`job_name: \S+`)
	for _, file := range files {
		for _, name := range job.FindAllString(readWhole(t, file), -1) {
			jobs[name] = true
		}
	}
	return len(jobs)
}

// The steps of examples/prometheus/README.md: a scale-out, a deploy, and a dead server. Every shard is in some server's
// configuration throughout, and only the dead server leaves a gap before the next one scrapes. A busy machine misses
// other scrapes by itself, so only -e2e.bounds judges those.
func TestPrometheusExample(t *testing.T) {
	beside(t)
	if _, err := exec.LookPath("prometheus"); err != nil {
		require.Empty(t, os.Getenv("ALL_LANGUAGES"), "prometheus is not installed")
		t.Skip("needs prometheus")
	}
	port := 0
	for free := false; !free; {
		port, free = 12000+rand.IntN(20000), true
		for i := range 6 {
			free = free && claim(port+i)
		}
	}
	linger := "LINGER=" // the example's own
	if !*bounds {
		linger += "40s" // beside other tests, a new server may take over 15 s to scrape
	}
	home, env := copyOfExample(t, "prometheus"), fmt.Sprint("TARGETS_PORT=", port)
	s := startDev(t, home, 1, "--also", env+" go run ./targets", "--worker", env+" "+linger+" ./worker.sh",
		"--set", "type.scraper.worker.lease=1m") // so that a pause of the machine ends no lease
	first, err := strconv.Atoi(s.await(`\[w1\] Prometheus has the PID (\d+)`)[1])
	require.NoError(t, err)

	targets, group := &node{c: s.c, name: "targets", http: fmt.Sprint("127.0.0.1:", port)}, newCluster(t)
	start := func(name string) *node {
		p, cmd := &node{c: group, name: name, dir: t.TempDir()}, exec.Command("./worker.sh", name)
		cmd.Dir, cmd.Env = home, append(os.Environ(), env, linger, "DROVER="+drover, "DROVER_ADDRESS="+s.http)
		p.spawn(cmd)
		t.Cleanup(func() { syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) })
		group.nodes = append(group.nodes, p)
		return p
	}
	started := false
	// await waits until just these servers scrape each target once, and none has over a multiple of the mean.
	await := func(most float64, servers ...string) (status scrapeStatus) {
		t.Helper()
		for deadline := time.Now().Add(3 * patience); ; <-time.After(time.Second) {
			if started {
				require.Equal(t, 128, configuredShards(t, home), "a shard has no server")
			}
			status = scrapeStatus{}
			err := targets.get("/status", &status)
			total, fullest := 0, 0
			for _, n := range status.Samples {
				total, fullest = total+n, max(fullest, n)
			}
			ratio := float64(fullest*len(servers)) / float64(total)
			if status.Unscraped+status.Twice == 0 && ratio <= most &&
				slices.Equal(slices.Sorted(maps.Keys(status.Samples)), servers) {
				t.Logf("%v: the fullest has %.2f of the mean; %d scrapes were missed, in gaps %v",
					servers, ratio, status.Missed, status.Gaps)
				return status
			}
			require.True(t, time.Now().Before(deadline), "want %v, and have %+v (%v)", servers, status, err)
		}
	}
	initial := await(3, "w1", "w2", "w3")
	started = true
	old := start("w4")
	before := await(1.15, "w1", "w2", "w3", "w4")
	requireNoGap(t, initial, before, "")

	start("w5")
	old.terminate()
	after := await(4, "w1", "w2", "w3", "w5")
	requireNoGap(t, before, after, "")
	if *bounds {
		require.Equal(t, before.Missed, after.Missed)
	}

	require.NoError(t, syscall.Kill(first, syscall.SIGKILL))
	requireNoGap(t, after, await(3, "w2", "w3", "w5"), "w1")
}
