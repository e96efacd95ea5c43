package httpapi_test

import (
	"context"
	"log/slog"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/events"
	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/entity/watch"
	"github.com/droverhq/drover/sharding"
)

func TestSetTokens(t *testing.T) {
	s := open(t, &httpapitest.Node{}, func(c *config.HTTP) { c.AdminTokenFile = "admin.tokens" })
	statuses := func() (all []int) {
		for _, token := range []string{"", adminToken, readToken} {
			all = append(all, send(s, "GET", "/cluster", "", "Authorization", "Bearer "+token).Code)
		}
		return all
	}
	assert.Equal(t, []int{401, 401, 401}, statuses(), "before the file is loaded")
	s.SetTokens(config.Tokens{Admin: []config.Secret{adminToken, readToken}})
	assert.Equal(t, []int{401, 200, 200}, statuses())
	s.SetTokens(config.Tokens{Admin: []config.Secret{readToken}})
	assert.Equal(t, []int{401, 401, 200}, statuses())
	s.SetTokens(config.Tokens{})
	assert.Equal(t, []int{401, 401, 401}, statuses())
}

// quietStreams has streams that never end by themselves.
type quietStreams struct{ *httpapitest.Node }

func (quietStreams) Events(context.Context, events.ID) (events.Page, error) {
	return events.Page{}, nil
}

func (quietStreams) WatchEntity(sharding.TypeName, string, []byte) (<-chan *watch.Answer, func(), error) {
	answers := make(chan *watch.Answer, 1)
	answers <- &watch.Answer{Reply: []byte("1")}
	return answers, func() {}, nil
}

func TestStreamsEndWithTheirToken(t *testing.T) {
	for path, ending := range map[string]string{
		"/cluster/events":                     `^:\n\n$`,
		"/entities/counter/a/watch?command=1": `^data: 1\n\nevent: problem\ndata: .*"status":401`,
	} {
		synctest.Test(t, func(t *testing.T) {
			const old, next = "the-old-token-0123456789", "the-new-token-0123456789"
			s := httpapi.New(config.HTTP{AdminToken: old}, quietStreams{&httpapitest.Node{}}, "v1",
				slog.New(slog.DiscardHandler))
			ended := make(chan *httptest.ResponseRecorder, 1)
			go func() { ended <- send(s, "GET", path, "", "Authorization", "Bearer "+old) }()
			synctest.Wait()

			s.SetTokens(config.Tokens{Admin: []config.Secret{old, next}})
			<-time.After(time.Second)
			require.Empty(t, ended, path)

			s.SetTokens(config.Tokens{Admin: []config.Secret{next}})
			<-time.After(time.Second)
			require.Len(t, ended, 1, path)
			assert.Regexp(t, ending, (<-ended).Body.String())
		})
	}
}

// A streamed batch takes no more lines once its token is revoked or narrowed, and survives other changes.
func TestStreamedBatchEndsWithItsToken(t *testing.T) {
	const token, other = "the-old-token-0123456789", "the-new-token-0123456789"
	for _, next := range []config.Tokens{
		{Client: []config.Secret{other}},
		{Client: []config.Secret{token}, Scopes: map[config.Secret]*config.Scope{token: {ReadOnly: true}}},
	} {
		inStream(t, func(d *duplex) {
			d.server.SetTokens(config.Tokens{Client: []config.Secret{token, other}})
			d.send(`{"id":"a","message":1}` + "\n")
			assert.Contains(t, d.next(), `"status":200`)
			d.server.SetTokens(next)
			d.send(`{"id":"a","message":2}` + "\n")
			assert.Contains(t, d.next(), `{"index":1,"status":503`)
			assert.False(t, d.lines.Scan())
		}, func(s *httpapi.Server) { s.SetTokens(config.Tokens{Client: []config.Secret{token}}) })
	}
}

func TestClientRouters(t *testing.T) {
	const plain, scoped = "the-plain-token-0123456789", "the-scoped-token-0123456789"
	s := open(t, &httpapitest.Node{})
	s.ClientRouters = []string{"open"}
	s.SetTokens(config.Tokens{
		Admin: []config.Secret{adminToken}, Read: []config.Secret{readToken}, Client: []config.Secret{plain, scoped},
		Scopes: map[config.Secret]*config.Scope{scoped: {Types: []string{"open"}}},
	})
	allowed := map[string][]bool{"open": {true, true, false, false}, "closed": {true, false, false, false}}
	for router, want := range allowed {
		for i, token := range []string{adminToken, plain, scoped, readToken} {
			status := send(s, "POST", "/routers/"+router, "1", "Authorization", "Bearer "+token).Code
			assert.Equal(t, want[i], status != 403, "%s with token %d: %d", router, i, status)
		}
	}
}
