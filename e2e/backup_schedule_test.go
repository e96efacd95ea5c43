//go:build linux

package e2e

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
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
	const document, where = 64 << 10, "s3://" + s3test.Bucket + "/drover"
	server := s3test.Start(t)
	for _, v := range server.Env() {
		name, value, _ := strings.Cut(v, "=")
		t.Setenv(name, value)
	}
	every := 2*time.Second + time.Duration(*backupMiB)*30*time.Millisecond
	set := slices.Concat(calm, []string{"type.counter.standby=1", "type.kv.standby=1", "type.kv.idle_timeout=2s"})
	c := keepers(t, append(set, "backup.to="+where, "backup.keep=1s", fmt.Sprint("backup.every=", every)), nil)
	sums := make([][sha256.Size]byte, *backupMiB<<20/document)
	put := func(i int, through *node) error {
		random := make([]byte, document) // no compression shrinks the backup below the state's size
		rand.Read(random)
		sums[i] = sha256.Sum256(random)
		body, _ := json.Marshal(map[string][]byte{"put": random})
		return through.do(http.MethodPost, fmt.Sprint("/entities/kv/", i), body, nil)
	}
	eachOf(t, len(sums), func(i int) error { return put(i, c.nodes[i%3]) })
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
	require.NoError(t, put(0, n))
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
	eachOf(t, len(sums), func(i int) error {
		var got struct{ Doc []byte }
		err := fresh.do(http.MethodPost, fmt.Sprint("/entities/kv/", i), []byte(`{"get":true}`), &got)
		if err == nil && sha256.Sum256(got.Doc) != sums[i] {
			err = errors.New("it has another value")
		}
		return err
	})
}
