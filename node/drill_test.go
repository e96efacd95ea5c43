package node

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/storage/backup/location"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// drillService answers "mail" with an effect and an alarm, and "arm" with an alarm.
type drillService struct {
	works           atomic.Bool // effects succeed
	effects, alarms atomic.Int32
}

func (s *drillService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	alarm := fmt.Sprintf(`,"alarms":{"ring":{"at":%d}}`, time.Now().Add(time.Minute).UnixMilli())
	work := ""
	switch {
	case contract.HasOp(body, contract.OpDescribe):
		io.WriteString(w, `{"v":1,"name":"mailer","version":1}`)
		return
	case contract.HasOp(body, contract.OpEffect):
		s.effects.Add(1)
		if !s.works.Load() {
			w.WriteHeader(http.StatusInternalServerError)
		}
		io.WriteString(w, `{"value":1}`)
		return
	case bytes.Contains(body, []byte(`"command":"mail"`)):
		work = alarm + `,"effects":[{"name":"mail"}]`
	case bytes.Contains(body, []byte(`"command":"arm"`)):
		work = alarm
	}
	s.alarms.Add(int32(bytes.Count(body, []byte(`"alarm":"ring"`))))
	io.WriteString(w, `{"entities":[{"version":1,"state":1,"turns":[{"reply":1`+work+`}]}]}`)
}

// A drill with production's configuration runs no effect or alarm and leaves its backups alone, also after a restart.
func TestDrill(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		key, err := age.GenerateHybridIdentity()
		require.NoError(t, err)
		service, dir := &drillService{}, t.TempDir()
		server := bubble.Serve(t, service)
		defer server.Close()
		f := newFleet(t)
		start := func(name string) *member {
			c := f.servingAt(name, server.URL)
			c.Backup = config.Backup{To: dir, Every: 5 * time.Second, Keep: time.Hour}
			c.BackupRecipients, c.Types[1].Service.Calls = []string{key.Recipient().String()}, 16
			m := f.start(c)
			m.becomesReady(t)
			return m
		}
		backups := func() int {
			files, err := os.ReadDir(dir)
			require.NoError(t, err)
			return len(files)
		}
		m := start("production")
		require.Equal(t, "200 1", m.hit(t, "x", "mail"))
		require.Equal(t, "200 1", m.hit(t, "y", "arm"))
		bubble.Sleep(7 * time.Second)
		file, err := location.Open(t.Context(), dir, "", "")
		require.NoError(t, err)
		defer file.Close()
		file.Keys = []age.Identity{key}
		require.ErrorContains(t, m.api(t).RestoreHeld(t.Context(), file.Reader()), "not empty")
		require.False(t, m.data.Held(), "a drill at the wrong address holds nothing")
		require.NoError(t, f.stop(m))
		before := backups()
		service.effects.Store(0)
		service.works.Store(true)

		m = start("drill")
		bubble.Sleep(7 * time.Second)
		require.NoError(t, m.api(t).RestoreHeld(t.Context(), file.Reader()))
		require.Equal(t, "200 1", m.hit(t, "z", "mail"))
		bubble.Sleep(70 * time.Second)
		require.NoError(t, f.stop(m))
		m = f.start(m.cfg)
		m.becomesReady(t)
		require.Equal(t, "200 1", m.hit(t, "x", "get"))
		bubble.Sleep(7 * time.Second)
		assert.Contains(t, m.admin.Ready().Warnings, spec.HeldWarning)
		assert.Zero(t, service.effects.Load())
		assert.Zero(t, service.alarms.Load())
		assert.Equal(t, before, backups())

		require.NoError(t, client.Do(t.Context(), m.api(t), spec.Release, spec.None{}))
		bubble.Sleep(3 * time.Second)
		assert.EqualValues(t, 2, service.effects.Load())
		assert.EqualValues(t, 3, service.alarms.Load())
		assert.Greater(t, backups(), before)
		require.NoError(t, f.stop(m))
	})
}

// A drill is audited, reports its hold at once, and deletes none of production's backups even if it is released.
func TestDrillReleasedByMistake(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		server := bubble.Serve(t, &drillService{})
		defer server.Close()
		f, dir, auditFile := newFleet(t), t.TempDir(), filepath.Join(t.TempDir(), "audit")
		start := func(name string, keep time.Duration) *member {
			c := f.servingAt(name, server.URL)
			c.Backup, c.Log.AuditFile = config.Backup{To: dir, Every: 5 * time.Second, Keep: keep}, auditFile
			m := f.start(c)
			m.becomesReady(t)
			return m
		}
		backups := func() []string {
			paths, err := filepath.Glob(filepath.Join(dir, "*"))
			require.NoError(t, err)
			return paths
		}
		m := start("production", time.Hour)
		require.Equal(t, "200 1", m.hit(t, "x", "get"))
		bubble.Sleep(22 * time.Second)
		var file []byte
		require.NoError(t, m.api(t).Backup(t.Context(), func(r client.BackupStream) (err error) {
			file, err = io.ReadAll(r)
			return err
		}))
		require.NoError(t, f.stop(m))
		production := backups()
		require.Greater(t, len(production), 3)

		m = start("drill", 10*time.Second)
		require.Error(t, m.api(t).RestoreHeld(t.Context(), bytes.NewReader(file[:len(file)-1])))
		bubble.Sleep(2 * time.Second)
		assert.Contains(t, fmt.Sprint(m.admin.Ready().Warnings), "not served")
		require.NoError(t, m.api(t).RestoreHeld(t.Context(), bytes.NewReader(file)))
		assert.NotContains(t, fmt.Sprint(m.admin.Ready().Warnings), "not served")
		assert.Contains(t, m.admin.Ready().Warnings, spec.HeldWarning)

		require.NoError(t, client.Do(t.Context(), m.api(t), spec.Release, spec.None{}))
		bubble.Sleep(7 * time.Second)
		early := backups()
		bubble.Sleep(30 * time.Second)
		require.NoError(t, f.stop(m))
		assert.NotSubset(t, backups(), early, "the drill's own backups expire")
		assert.Subset(t, backups(), production)

		head, err := backup.NewReader(bytes.NewReader(file))
		require.NoError(t, err)
		records, err := os.ReadFile(auditFile)
		require.NoError(t, err)
		assert.Equal(t, 3, bytes.Count(records, []byte("backup "+head.ID.String())), string(records))
	})
}
