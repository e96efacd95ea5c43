package cli

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/assert"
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
