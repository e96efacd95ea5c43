//go:build linux

package e2e

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/storage/backup/location/s3test"
)

func (n *node) awaitBackups(what string, is func(spec.BackupsView) bool) {
	n.c.t.Helper()
	require.Eventually(n.c.t, func() bool {
		var v spec.BackupsView
		return n.get("/cluster/backups", &v) == nil && is(v)
	}, 5*time.Minute, 200*time.Millisecond, what)
}

func (n *node) awaitBackupAfter(began time.Time) {
	n.awaitBackups("a new backup", func(v spec.BackupsView) bool {
		if v.LastSuccess == nil {
			return false
		}
		last, err := time.Parse(time.RFC3339, v.LastSuccess.Began)
		return err == nil && last.After(began)
	})
}

// atSecondPart stops the next upload at its second part, and returns once it has got there.
func atSecondPart(server *s3test.Server) {
	reached := make(chan struct{})
	once := sync.OnceFunc(func() {
		server.Inject(s3test.Down)
		close(reached)
	})
	server.Inject(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.URL.Query().Get("partNumber") == "2" {
			once()
			s3test.Down(w, r, next)
		}
		next.ServeHTTP(w, r)
	})
	<-reached
}

// The leader is killed during an upload, and the bucket fails during another. The newest backup restores whole.
func TestLongScheduledBackups(t *testing.T) {
	skipIfShort(t)
	const where = "s3://" + s3test.Bucket + "/drover"
	server := startBucket(t)
	every := 2*time.Second + time.Duration(*backupMiB)*30*time.Millisecond
	set := slices.Concat(calm, []string{"type.counter.standby=1", "type.kv.standby=1", "type.kv.idle_timeout=2s"})
	c := keepers(t, append(set, "backup.to="+where, "backup.keep=1s", fmt.Sprint("backup.every=", every)), nil)
	sums := newDocuments()
	eachOf(t, len(sums), func(i int) error { return sums.put(i, c.nodes[i%3]) })
	c.nodes[0].awaitStandbys()

	leader, _ := c.leader()
	atSecondPart(server)
	leader.kill()
	server.Inject(nil)
	n := c.others(leader)[0]
	n.awaitBackupAfter(time.Now())

	atSecondPart(server)
	n.awaitBackups("the outage is reported", func(v spec.BackupsView) bool {
		return len(v.Warnings) > 0 && v.LastFailure != nil && strings.Contains(v.LastFailure.Error, where)
	})
	assert.Equal(t, 1.0, n.metric("drover_backup_failing"))
	require.NoError(t, sums.put(0, n))
	server.Inject(nil)
	n.awaitBackupAfter(time.Now())
	for _, n := range c.live() {
		n.terminate()
	}
	assert.Zero(t, server.Uploads(t), "unfinished uploads")
	var listed spec.BackupsView
	require.NoError(t, json.Unmarshal([]byte(cli(t, "cluster", "backups", where, "--json")), &listed))
	require.NotEmpty(t, listed.Backups)
	assert.LessOrEqual(t, len(listed.Backups), 2, "older ones are deleted")
	assert.Greater(t, listed.Backups[0].Bytes, uint64(*backupMiB)<<20)

	fresh := newCluster(t, "type.kv.idle_timeout=2s", "sharding.settle=300ms").add("fresh")
	fresh.config = n.config
	fresh.start()
	fresh.awaitReady()
	cli(t, "cluster", "restore", where, "--address", fresh.http)
	sums.check(t, fresh)
}

// An encrypted backup restores from a bucket and opens with the age program. A wrong key and a truncated copy do not.
func TestLongEncryptedBackup(t *testing.T) {
	skipIfShort(t)
	const where = "s3://" + s3test.Bucket + "/drover"
	server, dir := startBucket(t), t.TempDir()
	server.EnableVersioning(t)
	shell := func(line string) (string, error) {
		cmd := exec.Command("bash", "-euo", "pipefail", "-c", line)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "drover="+drover)
		out, err := cmd.CombinedOutput()
		return strings.TrimSpace(string(out)), err
	}
	recipient, err := shell("for f in key other; do age-keygen -o $f 2>/dev/null; done; age-keygen -y key")
	require.NoError(t, err, "install age")
	start := func(name string) *node {
		n := newCluster(t, append(slices.Clone(calm), "type.kv.idle_timeout=2s")...).add(name)
		n.config = keepingConfig(t, "embedded")
		n.start()
		n.awaitReady()
		return n
	}
	n, stored := start("a"), newDocuments()
	eachOf(t, len(stored), func(i int) error { return stored.put(i, n) })
	n.terminate()
	n.c.set = append(n.c.set, "backup.to="+where, "backup.every=30d", `backup.recipients=["`+recipient+`"]`)
	n.start()
	var taken *spec.BackupView
	n.awaitBackups("a backup", func(v spec.BackupsView) bool { taken = v.LastSuccess; return taken != nil })
	n.terminate()
	assert.True(t, taken.Versioned)
	assert.Greater(t, taken.Bytes, uint64(*backupMiB)<<20)

	server.Download(t, "drover/"+path.Base(taken.Path), filepath.Join(dir, "copy"))
	out, err := shell("age -d -i key copy | $drover cluster restore - --check")
	require.NoError(t, err, out)
	fresh := start("fresh")
	restore := "$drover cluster restore --address " + fresh.http
	for line, says := range map[string]string{
		restore + " " + where:                                      "is encrypted",
		restore + " --identity other " + where:                     "another key",
		"truncate -s -1 copy; " + restore + " --identity key copy": "cut off",
	} {
		out, err := shell(line)
		require.Error(t, err, line)
		assert.Contains(t, out, says)
	}
	out, err = shell(restore + " --identity key " + where)
	require.NoError(t, err, out)
	stored.check(t, fresh)
}

// startBucket starts an S3 server for the processes of a test.
func startBucket(t *testing.T) *s3test.Server {
	server := s3test.Start(t)
	for _, v := range server.Env() {
		name, value, _ := strings.Cut(v, "=")
		t.Setenv(name, value)
	}
	return server
}

// randomDocuments has the hash of each stored document.
type randomDocuments [][sha256.Size]byte

const randomDocumentBytes = 64 << 10

func newDocuments() randomDocuments { return make(randomDocuments, *backupMiB<<20/randomDocumentBytes) }

func (sums randomDocuments) put(i int, through *node) error {
	random := make([]byte, randomDocumentBytes) // no compression shrinks the backup below the state's size
	rand.Read(random)
	sums[i] = sha256.Sum256(random)
	body, _ := json.Marshal(map[string][]byte{"put": random})
	return through.do(http.MethodPost, fmt.Sprint("/entities/kv/", i), body, nil)
}

func (sums randomDocuments) check(t *testing.T, fresh *node) {
	eachOf(t, len(sums), func(i int) error {
		var got struct{ Doc []byte }
		err := fresh.do(http.MethodPost, fmt.Sprint("/entities/kv/", i), []byte(`{"get":true}`), &got)
		if err == nil && sha256.Sum256(got.Doc) != sums[i] {
			err = errors.New("it has another value")
		}
		return err
	})
}
