//go:build unix

package cli

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

// stderrAgainst runs a command against a server that has a reply for some paths, and returns its standard error.
func stderrAgainst(t *testing.T, replies map[string]string, line string) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		reply, known := replies[r.URL.Path+"?"+r.URL.Query().Get("after")]
		if !known {
			reply = replies["*"]
		}
		io.WriteString(w, reply)
	}))
	defer server.Close()
	var stderr strings.Builder
	run(strings.Fields(line+" --address "+server.URL), nil, io.Discard, &stderr)
	return stderr.String()
}

func TestPartialRestoreNamesOtherTypesWithState(t *testing.T) {
	replies := map[string]string{
		"/cluster?": `{"types":[{"name":"counter","persistence":"embedded"},{"name":"order","persistence":"postgres"},
			{"name":"empty","persistence":"embedded"},{"name":"cache","persistence":"memory"}]}`,
		"/entities/order?": `{"ids":[],"next":"2"}`, "/entities/empty?": `{"ids":[]}`, "*": `{"ids":["a"]}`,
	}
	restore := "cluster restore " + someBackup
	assert.Contains(t, stderrAgainst(t, replies, restore+" --type counter"), "other types have state (order)")
	assert.NotContains(t, stderrAgainst(t, replies, restore), "other types")
	replies["/entities/order?2"] = `{"ids":[]}`
	assert.NotContains(t, stderrAgainst(t, replies, restore+" --type counter"), "other types")
}

func TestDropPreviewCountsParkedSends(t *testing.T) {
	replies := map[string]string{
		"/cluster/stuck?":  `{"entities":[{"work":[{"kind":"send","to":"cart/a"},{"to":"carts/a"}]}],"next":"2"}`,
		"/cluster/stuck?2": `{"entities":[{"work":[{"kind":"send","to":"cart/b"}]}]}`,
		"*":                `{"type":"cart","state":"removed"}`,
	}
	assert.Contains(t, stderrAgainst(t, replies, "cluster drop-type cart"), "at least 2 Sends")
	replies["*"] = `{"type":"order","state":"removed"}`
	assert.NotContains(t, stderrAgainst(t, replies, "cluster drop-type order"), "warning")
}

func TestRuleThatMovesATypeInMemoryWarns(t *testing.T) {
	for _, c := range []struct {
		typ, rules string
		warns      bool
	}{
		{`"persistence":"memory"`, `"apart":3`, true},
		{`"persistence":"memory","onDemand":true`, `"unpreferred":3`, true},
		{`"persistence":"memory"`, `"violations":[{"shards":3}]`, true},
		{`"persistence":"memory"`, `"violations":[{"pins":3}]`, false},
		{`"persistence":"memory","proxy":true`, `"apart":3`, false},
		{`"persistence":"embedded"`, `"apart":3`, false},
	} {
		replies := map[string]string{
			"/cluster?": `{"types":[{"name":"order",` + c.typ + `}]}`, "*": "{" + c.rules + "}",
		}
		stderr := stderrAgainst(t, replies, "cluster set type.order.colocate_with customer --dry-run")
		assert.Equal(t, c.warns, strings.Contains(stderr, "in memory"), "%v: %s", c, stderr)
	}
}

func TestBackupWarnsOfAMissingBucket(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "key")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	t.Setenv("AWS_REGION", "us-east-1")
	for status, warns := range map[int]bool{http.StatusNotFound: true, http.StatusForbidden: false} {
		stderr := stderrAgainst(t, map[string]string{"*": "{}"},
			"cluster backup s3://bukcet/p --endpoint "+answering(t, status, ""))
		assert.Equal(t, warns, strings.Contains(stderr, "warning: the bucket"), stderr)
	}
}

func TestImportOfAlarmsWarnsOfTheOriginals(t *testing.T) {
	line := "entity import counter " + os.DevNull + " --alarms"
	const warning = "alarms run in both"
	assert.Contains(t, stderrAgainst(t, map[string]string{"*": `{"created":1,"alarms":1}`}, line), warning)
	assert.NotContains(t, stderrAgainst(t, map[string]string{"*": `{"created":1}`}, line), warning)
}
