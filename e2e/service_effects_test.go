//go:build linux

package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	droverclient "github.com/droverhq/drover/client"
)

const (
	jobCount    = 5000
	jobEntities = 499
	jobInterval = 30 * time.Millisecond
	jobsPerStep = jobCount / 5 // two replicas and three nodes restart
	jobsAhead   = 200          // start before each restart
)

// Three nodes and two replicas of a service run behind nginx. While effects of 1 to 20 s run, the service is deployed
// with a new state version, and each node is restarted. Every effect runs once, and no command fails.
func TestLongEffectsThroughDeployments(t *testing.T) {
	skipIfShort(t)
	replicas := []*serviceProcess{
		startService(t, "python3", "testdata/jobs/jobs.py", "1"),
		startService(t, "python3", "testdata/jobs/jobs.py", "1"),
	}
	c, proxy := jobCluster(t, replicas)
	caller, err := droverclient.New(droverclient.Config{Addresses: []string{proxy}})
	require.NoError(t, err)
	t.Cleanup(func() { caller.Close() })
	l := &jobLoad{t: t, client: caller}

	for _, p := range replicas {
		l.during("the replica at "+p.address, func() {
			p.terminate()
			p.command[2] = "2"
			p.start()
		})
	}
	for _, n := range c.nodes {
		l.during("node "+n.name, func() {
			n.terminate()
			n.start()
			n.awaitReady()
		})
	}

	for entity := range jobEntities {
		want := (jobCount - entity + jobEntities - 1) / jobEntities
		eventually(t, "each effect is answered once", func() error {
			var got int
			require.NoError(t, l.call(entity, "finished", nil, &got))
			if got != want {
				return fmt.Errorf("entity %d has %d answers, want %d", entity, got, want)
			}
			return nil
		})
	}
	runs := map[string]int{}
	for _, p := range replicas {
		output, err := os.ReadFile(p.log)
		require.NoError(t, err)
		for line := range strings.Lines(string(output)) {
			runs[line]++
		}
	}
	for number := range jobCount {
		assert.Equal(t, 1, runs[fmt.Sprintln("effect", number)], "runs of effect %d", number)
	}
}

// jobCluster starts three nodes with default timeouts, and returns them with the address of their proxy.
func jobCluster(t *testing.T, replicas []*serviceProcess) (*cluster, string) {
	service, proxy := freeAddress(t), freeAddress(t)
	startNginx(t, service, fmt.Sprintf("upstream jobs { server %s max_fails=0; server %s max_fails=0; } "+
		"server { listen %s; location / { proxy_pass http://jobs; } }",
		replicas[0].address, replicas[1].address, service))

	config := filepath.Join(t.TempDir(), "node.toml")
	text := shipped(t) + fmt.Sprintf("\n[[type]]\nname = \"job\"\nshards = 12\npersistence = \"embedded\"\n"+
		"standby = 2\nmin_replicas = 2\nentity = \"http\"\nurl = \"http://%s\"\nservice.effects = 300\n", service)
	require.NoError(t, os.WriteFile(config, []byte(text), 0o600))
	c := keepers(t, []string{"http.advertise=" + proxy}, func(n *node) { n.config = config })

	recipe := regexp.MustCompile("(?s)```nginx\n(.*?)```").FindStringSubmatch(read(t, "operations/networking.md"))[1]
	addresses := map[string]string{"listen 8000": "listen " + proxy}
	for i, n := range c.nodes {
		addresses[fmt.Sprintf("10.0.0.%d:8080", i+1)] = n.http
	}
	for documented, local := range addresses {
		require.Contains(t, recipe, documented)
		recipe = strings.Replace(recipe, documented, local, 1)
	}
	startNginx(t, proxy, recipe)
	return c, proxy
}

// startNginx runs nginx with the contents of an http block that listens on address.
func startNginx(t *testing.T, address, block string) {
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		block += kind + "_temp_path temp;"
	}
	dir := t.TempDir()
	text := "daemon off; master_process off; pid pid; error_log stderr; events { worker_connections 4096; } " +
		"http { access_log off; " + block + " }"
	require.NoError(t, os.WriteFile(filepath.Join(dir, "conf"), []byte(text), 0o600))
	// Each running effect takes two descriptors, and worker_rlimit_nofile has no effect without a master process.
	startServiceAt(t, address, "prlimit", "--nofile=4096", lookPath(t, "nginx"),
		"-e", "stderr", "-p", dir, "-c", "conf")
}

// jobLoad starts numbered effects at a fixed rate.
type jobLoad struct {
	t      *testing.T
	client *droverclient.Client
	sent   atomic.Int64
}

func (l *jobLoad) call(number int, command string, message, reply any) error {
	id := fmt.Sprint("e", number%jobEntities)
	return l.client.Call(context.Background(), "job", id, map[string]any{command: message}, reply)
}

// during starts jobsPerStep effects, and restarts a process meanwhile. If that takes longer, reads keep up the load.
func (l *jobLoad) during(what string, restart func()) {
	var wg sync.WaitGroup
	var restarted atomic.Bool
	defer wg.Wait()
	defer restarted.Store(true)
	loaded := make(chan struct{})
	wg.Go(func() {
		pace := time.NewTicker(jobInterval)
		defer pace.Stop()
		for i := 0; i < jobsPerStep || !restarted.Load(); i++ {
			if <-pace.C; i == jobsAhead {
				close(loaded)
			}
			if i >= jobsPerStep {
				assert.NoError(l.t, l.call(i, "finished", nil, nil), what)
				continue
			}
			number := int(l.sent.Add(1)) - 1
			wg.Go(func() { assert.NoError(l.t, l.call(number, "start", number, nil), what) })
		}
	})
	<-loaded
	began := time.Now()
	restart()
	l.t.Logf("%s has restarted in %s, after %d commands", what, time.Since(began).Round(time.Second), l.sent.Load())
}
