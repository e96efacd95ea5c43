package httpapi_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/protocol"
)

func TestOnlyEditorsSeeTheDataOfNames(t *testing.T) {
	s := open(t, &httpapitest.Node{})
	scopes := map[config.Secret]*config.Scope{
		"writes": {Prefix: "gate"}, "reads": {ReadOnly: true}, "works": {Work: true, Types: []string{"counter"}},
	}
	s.SetTokens(config.Tokens{
		Admin: []config.Secret{"admin"}, Read: []config.Secret{"read"}, Scopes: scopes,
		Client: []config.Secret{"client", "writes", "reads", "works"},
	})
	for token, want := range map[string][2]int{
		"admin": {200, 200}, "client": {200, 200}, "writes": {200, 200}, "read": {200, 403}, "reads": {200, 403},
		"works": {403, 403}, "none": {401, 401},
	} {
		list := send(s, "GET", "/shards/counter?name=gate-3", "", "Authorization", "Bearer "+token)
		edit := send(s, "PATCH", "/shards/counter", `{"pause":["gate-3"]}`, "Authorization", "Bearer "+token)
		assert.Equal(t, want, [2]int{list.Code, edit.Code}, token)
		assert.Equal(t, edit.Code == 200, strings.Contains(list.Body.String(), "rtsp"), token)
	}
	for _, body := range []string{
		`{"put":[{"name":"gate"},{"name":"x"}]}`, `{"delete":["x"]}`, `{"pause":["x"]}`, `{"resume":["x"]}`,
		`{"pause":["gate"],"revision":"1"}`,
	} {
		assert.Equal(t, 403, send(s, "PATCH", "/shards/counter", body, "Authorization", "Bearer writes").Code, body)
	}
	for _, query := range []string{"", "?name=x&prefix=gate", "?prefix=gat"} {
		assert.Equal(t, 403, send(s, "GET", "/shards/counter"+query, "", "Authorization", "Bearer writes").Code, query)
	}
}

func TestEditsAreChecked(t *testing.T) {
	s := open(t, &httpapitest.Node{})
	puts := func(n, size int) string {
		item := `{"name":"a","data":"` + strings.Repeat(`\u0073`, size-2) + `"}`
		return `{"put":[` + strings.Repeat(item+",", n-1) + item + `]}`
	}
	for body, want := range map[string]int{
		``: 400, `{}`: 400, `{"remove":["a"]}`: 400, `{"put":[{"name":"a","url":1}]}`: 400, `{"delete":[" a"]}`: 400,
		`{"put":[{"name":"a","require":"=="}]}`: 400, `{"put":[{"name":"a","require":1}]}`: 400,
		`{"put":[{"name":"a","paused":"yes"}]}`: 400, `{"delete":["a"],"prefix":"a"}`: 400,
		`{"put":[{"name":"a","data":null,"require":null,"paused":null}]}`: 200,
		`{"put":[{}` + strings.Repeat(",{}", 500_000) + `]}`:              413,

		puts(1, protocol.MaxShardData): 200, puts(1, protocol.MaxShardData+1): 400,
		puts(256, 4095): 200, puts(256, 4096): 413,
		puts(protocol.MaxEditNames, 2): 200, puts(protocol.MaxEditNames+1, 2): 413,
	} {
		w := send(s, "PATCH", "/shards/counter", body)
		assert.Equal(t, want, w.Code, "%.60s: %s", body, w.Body)
		assert.NotContains(t, w.Body.String(), "ssss")
	}
}
