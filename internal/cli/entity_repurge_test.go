package cli

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/audit"
	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/logging"
	"github.com/droverhq/drover/internal/config"
)

// The command repeats exactly the purges that a server has logged since the backup, and that may have taken effect.
func TestRepurge(t *testing.T) {
	var text bytes.Buffer
	var purged []string
	var failure error
	queue := logging.NewQueue(slog.NewTextHandler(&text, nil))
	logs := map[string]*audit.Log{"aa": audit.NewLog("a", "", "", queue), "bb": audit.NewLog("a", "", "", queue)}
	s := httpapi.New(config.Default().HTTP, &httpapitest.Node{}, "v1", slog.New(slog.DiscardHandler))
	httpapi.Handle(s, spec.Purge, func(_ context.Context, r spec.PurgeRequest) (spec.ChangeView, error) {
		purged = append(purged, r.ID)
		return spec.ChangeView{ID: r.ID, Outcome: "purged"}, failure
	})
	httpapi.Handle(s, spec.PurgeAll, func(_ context.Context, r spec.PurgeAllRequest) (spec.ChangesView, error) {
		purged = append(purged, r.Prefix+"*")
		return spec.ChangesView{}, nil
	})
	request := func(cluster string, year int, target string) {
		s.Audit = func(r audit.Record) {
			r.Cluster, r.Time = cluster, time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)
			require.NoError(t, logs[cluster].Commit(r))
		}
		r := httptest.NewRequest("POST", "http://localhost/cluster/"+target+"&accept_data_loss=1", nil)
		s.ServeHTTP(httptest.NewRecorder(), r)
		s.Audit = nil
	}
	request("aa", 2020, "entities/counter/early/purge?")
	request("aa", 2022, "entities/counter/a%2F%FF%3F%20+/purge?")
	request("aa", 2022, "entities/counter/dry/purge?dry_run=1")
	request("aa", 2022, "entities/counter/rejected/purge?force=2")
	request("aa", 2022, "data/counter/purge?prefix=a%26b")
	request("aa", 2022, "data/counter/purge?prefix=a%26b&after=page")
	request("bb", 2022, "entities/counter/staging/purge?")
	failure = errors.New("unknown outcome")
	request("aa", 2022, "entities/counter/failed/purge?")
	assert.Equal(t, 1, strings.Count(text.String(), `detail="dry run: purged"`))
	failure, purged = nil, nil

	server := httptest.NewServer(s)
	defer server.Close()
	repurge := func(in string, flags ...string) (errs string) {
		var out bytes.Buffer
		args := []string{"entity", "repurge", "-", "--since", "2021-01-01T00:00:00Z", "--address", server.URL}
		if run(append(args, flags...), strings.NewReader(in), &out, &out) == 0 {
			return ""
		}
		return out.String()
	}
	assert.Contains(t, repurge(text.String()), "--accept-data-loss")
	assert.Contains(t, repurge("other lines\n", "--accept-data-loss"), "no audit record")
	assert.Contains(t, repurge(text.String(), "--accept-data-loss"), "several clusters")
	assert.Contains(t, repurge(text.String(), "--accept-data-loss", "--since", "9999-01-01T00:00:00Z"), "future")
	require.Empty(t, purged)
	require.Empty(t, repurge(text.String(), "--accept-data-loss", "--cluster", "a"))
	assert.Equal(t, []string{"a/\xff? +", "a&b*", "failed"}, purged)
	assert.Contains(t, repurge(text.String()[:text.Len()-3], "--accept-data-loss", "--cluster", "a"), "damaged")

	lines := strings.SplitAfter(text.String(), "\n")
	assert.Empty(t, repurge(strings.Join(lines[1:], ""), "--accept-data-loss", "--cluster", "a"), "before the backup")
	purged = nil
	assert.Contains(t, repurge(lines[0]+strings.Join(lines[3:], ""), "--accept-data-loss", "--cluster", "a"),
		"records 2 to 3 of node a")
	assert.Equal(t, []string{"a&b*", "failed"}, purged)
	const unnumbered = `{"time":"2022-01-01T00:00:00Z","msg":"audit","node":"a","action":"entity.purge",` +
		`"target":"/cluster/entities/counter/old/purge?accept_data_loss=1","outcome":"ok"}`
	assert.Empty(t, repurge(unnumbered, "--accept-data-loss"))
	assert.Contains(t, purged, "old")

	var zipped bytes.Buffer
	z := gzip.NewWriter(&zipped)
	_, err := z.Write(text.Bytes())
	require.NoError(t, errors.Join(err, z.Close()))
	path := filepath.Join(t.TempDir(), "audit.1")
	purged = nil
	for _, unreadable := range [][]byte{zipped.Bytes()[:zipped.Len()-4], []byte("\x28\xb5\x2f\xfd\x00")} {
		require.NoError(t, os.WriteFile(path, unreadable, 0o600))
		assert.Contains(t, repurge(text.String(), path, "--accept-data-loss", "--cluster", "a"), "audit.1")
	}
	require.Empty(t, purged)
	var out bytes.Buffer
	require.Zero(t, run([]string{"entity", "repurge", "-", "--since", "2021-01-01T00:00:00Z", "--address", server.URL,
		"--accept-data-loss", "--cluster", "b"}, &zipped, &out, &out), out.String())
	assert.Contains(t, out.String(), "counter staging: purged")
}

// Purges overlap, so that they share their syncs. The output keeps the order of the log, and a failure hides no gap.
func TestRepurgeMany(t *testing.T) {
	const count = 300
	var in, want strings.Builder
	for i := range count {
		fmt.Fprintf(&in, `{"time":"2022-01-01T00:00:00Z","previous_time":"2022-01-01T00:00:00Z","sequence":%d,`+
			`"msg":"audit","node":"a","action":"entity.purge","outcome":"ok",`+
			`"target":"/cluster/entities/counter/e%d/purge?accept_data_loss=1"}`+"\n", i+3, i)
		fmt.Fprintf(&want, "counter e%d: purged\n", i)
	}
	var broken atomic.Bool
	second := make(chan struct{})
	s := httpapi.New(config.Default().HTTP, &httpapitest.Node{}, "v1", slog.New(slog.DiscardHandler))
	httpapi.Handle(s, spec.Purge, func(_ context.Context, r spec.PurgeRequest) (spec.ChangeView, error) {
		switch {
		case broken.Load() && r.ID == "e5":
			return spec.ChangeView{}, errors.New("unknown outcome")
		case !broken.Load() && r.ID == "e1":
			close(second)
		case r.ID == "e0":
			select {
			case <-second:
			case <-time.After(20 * time.Second):
				t.Error("the second purge waits for the first")
			}
		}
		return spec.ChangeView{ID: r.ID, Outcome: "purged"}, nil
	})
	server := httptest.NewServer(s)
	defer server.Close()
	repurge := func() string {
		var out bytes.Buffer
		assert.Equal(t, 1, run([]string{"entity", "repurge", "-", "--since", "2021-01-01T00:00:00Z",
			"--address", server.URL, "--accept-data-loss"}, strings.NewReader(in.String()), &out, &out))
		assert.Contains(t, out.String(), "records 1 to 2 of node a are missing")
		return out.String()
	}
	assert.Contains(t, repurge(), want.String()+"300 purged")
	broken.Store(true)
	assert.Contains(t, repurge(), "stopped after 5 entities")
}

// A backup through a node whose clock is 50 s ahead seems to follow these purges.
func TestRepurgeWithinToleratedSkew(t *testing.T) {
	s := httpapi.New(config.Default().HTTP, &httpapitest.Node{}, "v1", slog.New(slog.DiscardHandler))
	httpapi.Handle(s, spec.Purge, func(_ context.Context, r spec.PurgeRequest) (spec.ChangeView, error) {
		assert.True(t, r.DryRun)
		return spec.ChangeView{ID: r.ID, Outcome: map[string]string{"back": "purged", "gone": "unchanged"}[r.ID]}, nil
	})
	httpapi.Handle(s, spec.PurgeAll, func(_ context.Context, r spec.PurgeAllRequest) (spec.ChangesView, error) {
		assert.True(t, r.DryRun)
		if r.After == "" {
			return spec.ChangesView{Unchanged: 1, Next: "more"}, nil
		}
		return spec.ChangesView{Entities: []spec.ChangeView{{ID: "back", Outcome: "purged"}}}, nil
	})
	server := httptest.NewServer(s)
	defer server.Close()
	for _, c := range []struct {
		action, target string
		exit           int
	}{
		{spec.Purge.Audit, "entities/counter/gone/purge?", 0},
		{spec.Purge.Audit, "entities/counter/back/purge?", 1},
		{spec.PurgeAll.Audit, "data/counter/purge?prefix=b&", 1},
	} {
		record := fmt.Sprintf(`{"time":"2022-01-01T00:00:00Z","msg":"audit","node":"a","action":%q,`+
			`"target":"/cluster/%saccept_data_loss=1","outcome":"ok"}`, c.action, c.target)
		var out bytes.Buffer
		exit := run([]string{"entity", "repurge", "-", "--since", "2022-01-01T00:00:50Z", "--address", server.URL,
			"--accept-data-loss"}, strings.NewReader(record), &out, &out)
		assert.Equal(t, c.exit, exit, out.String())
		assert.Equal(t, c.exit, strings.Count(out.String(), `"back"`), out.String())
	}
}
