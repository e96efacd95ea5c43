package cli

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/cli/command"
)

// An export takes a prefix in the form in which commands print IDs.
func TestExportOfAnEscapedPrefix(t *testing.T) {
	prefixes := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/cluster/data/t/export" {
			prefixes <- r.URL.Query().Get("prefix")
		} else if r.URL.Query().Get("prefix") == "a b" {
			io.WriteString(w, `{"ids":["a b"]}`)
		} else {
			io.WriteString(w, `{"ids":[]}`)
		}
	}))
	run([]string{"entity", "export", "t", "--prefix", "a%20b", "--address", server.URL}, nil, io.Discard, io.Discard)
	server.Close()
	close(prefixes)
	assert.Equal(t, "a b", <-prefixes)
}

func TestExportCountsAlarmsAndLogEntries(t *testing.T) {
	w := &exportWriter{to: io.Discard, meter: &meter{show: &command.Progress{}}}
	io.WriteString(w, `{"id":"a","state":{"log":[1]},"log":[{},{}]}`+"\n"+`{"id":"b","alarms":[{}]}`+"\n")
	var text, asJSON bytes.Buffer
	assert.NoError(t, w.summarize(&text, false))
	assert.Contains(t, text.String(), "1 state, 2 log entries, 1 alarm, ")
	assert.NoError(t, w.summarize(&asJSON, true))
	assert.JSONEq(t, `{"states":1,"logEntries":2,"alarms":1,"unreadable":0,"bytes":70}`, asJSON.String())
}
