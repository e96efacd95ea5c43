//go:build unix

package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/audit"
	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/events"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// A request leaves a record without the state in the file, and an event on other nodes.
func TestAuditRecords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d, path := newDesk(t), filepath.Join(t.TempDir(), "audit.jsonl")
		d.configure = func(c *Config) { c.Log.AuditFile = path }
		d.open("a", "b")
		d.ask("ticket", "acme/1", "write", `"`+secretAddress+`"`)
		d.export(spec.ExportRequest{Type: "ticket"})
		d.purge(spec.PurgeAllRequest{Type: "ticket", Prefix: "acme/"})
		for _, m := range d.all() {
			m.awaitEvent(t, events.Audited, ".*entity.purge-all for ticket: ok.")
		}
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		assert.NotContains(t, string(text), secretAddress)
		var got []string
		for line := range strings.Lines(string(text)) {
			r, _ := audit.Parse(line)
			got = append(got, strings.TrimSpace(r.Outcome+" "+r.Action+" "+r.Detail))
		}
		assert.ElementsMatch(t,
			[]string{"started entity.export", "ok entity.export", "ok entity.purge-all 1 purged, 0 unchanged"}, got)
	})
}

func TestAPurgeSucceedsOnlyWithItsRecord(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d, path := newDesk(t), filepath.Join(t.TempDir(), "missing", "audit.jsonl")
		d.configure = func(c *Config) { c.Log.AuditFile = path }
		d.open("a", "b")
		d.ask("ticket", "acme/1", "write", `"x"`)
		api := d.all()[0].api(t)
		one := spec.PurgeRequest{Type: "ticket", ID: "acme/1", AcceptDataLoss: true}
		_, err := client.Call(t.Context(), api, spec.Purge, one)
		require.ErrorContains(t, err, path)
		_, err = client.Call(t.Context(), api, spec.PurgeAll,
			spec.PurgeAllRequest{Type: "ticket", Prefix: "acme/", AcceptDataLoss: true})
		require.ErrorContains(t, err, path)

		require.NoError(t, os.Mkdir(filepath.Dir(path), 0o700))
		_, err = client.Call(t.Context(), api, spec.Purge, one)
		require.NoError(t, err)
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		r, _ := audit.Parse(string(text))
		purge, _ := r.Purge()
		assert.Equal(t, audit.Purge{Type: "ticket", ID: "acme/1"}, purge)
	})
}
