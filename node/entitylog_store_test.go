//go:build unix

package node

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// logEdit is one turn. Each entry is its position.
type logEdit struct {
	Append int
	Trim   uint64
}

var (
	editedLog = durable.Type[struct{}]("jar").Ref("x")
	editLog   = durable.Command[struct{}, logEdit, uint64]{Name: "edit"}
)

// newLogPantry starts one node, which keeps its logs on disk unless there is a database.
func newLogPantry(t *testing.T, database string) (*pantry, *member) {
	p := &pantry{fleet: newFleet(t)}
	p.more = []sharding.Kind{durable.New("jar", durable.Options[struct{}]{},
		durable.On(editLog, func(_ *struct{}, t *durable.Turn, e logEdit) (uint64, error) {
			for range e.Append {
				t.Append(t.NextPosition())
			}
			t.Trim(e.Trim)
			return t.NextPosition(), nil
		}))}
	c := p.keeping("a")
	c.Types[0].Name, c.Types[0].Entity = "jar", "jar"
	if database != "" {
		c.Types[0].Persistence, c.Postgres.URL = config.PersistPostgres, config.Secret(database)
	}
	m := p.start(c)
	p.settled()
	return p, m
}

// A log goes from disk to PostgreSQL and back. Each store follows it, and removes the rows that are trimmed.
func TestLogThroughBackups(t *testing.T) {
	var file []byte
	var trimmed, last uint64
	step := func(t *testing.T, database string) {
		p, m := newLogPantry(t, database)
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		if file != nil {
			require.NoError(t, p.restore(file))
		}
		stream, err := m.api(t).FollowLog(ctx, "jar", "x", fmt.Sprint(trimmed))
		require.NoError(t, err)
		defer stream.Close()
		edit := func(e logEdit) {
			next, err := editLog.Ask(ctx, m.Node, editedLog, e)
			require.NoError(t, err)
			last, trimmed = last+uint64(e.Append), max(trimmed, e.Trim)
			require.Equal(t, last+1, next)
		}
		edit(logEdit{Append: 2100})
		for at := trimmed + 1; at <= last; at++ {
			e, err := stream.Next()
			require.NoError(t, err)
			require.Equal(t, fmt.Sprint(at, at), fmt.Sprint(e.Position, " ", string(e.Value)))
		}
		edit(logEdit{Trim: last - 1}) // three steps of a sweep
		require.EventuallyWithT(t, func(c *assert.CollectT) {
			assert.Equal(c, 1, p.entryRows(c, &file))
		}, patience, poll)
		edit(logEdit{Append: 5, Trim: last + 2}) // one record writes and removes the same rows
		require.Equal(t, 3, p.entryRows(t, &file))
	}
	require.True(t, bubble.Run(t, "disk", func(t *testing.T) { step(t, "") }))
	require.True(t, t.Run("PostgreSQL", func(t *testing.T) { step(t, pgtest.Start(t).URL) }))
	bubble.Run(t, "disk again", func(t *testing.T) { step(t, "") })
}

// entryRows takes a backup, and counts the entries in it.
func (p *pantry) entryRows(t require.TestingT, file *[]byte) (n int) {
	var err error
	*file, err = p.backUp()
	require.NoError(t, err)
	r, err := backup.NewReader(bytes.NewReader(*file))
	require.NoError(t, err)
	require.NoError(t, r.Each(func(page backup.Page) error {
		for _, row := range page.Rows {
			if string(row.Entity) == editedLog.ID && row.Key[0] == sharding.Aside {
				n++
			}
		}
		return nil
	}))
	return n
}

// An effect gets its entries or a refusal. The log is read without the service, even by a node that has never seen it.
func TestLogOfAService(t *testing.T) { bubble.Test(t, testLogOfAService) }

func testLogOfAService(t *testing.T) {
	f := newFleet(t)
	var down, gotLog, refused atomic.Bool
	large := strings.Repeat(`"`+strings.Repeat("x", contract.MaxEntry-2)+`",`, 4)
	s := bubble.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		switch has := func(text string) bool { return bytes.Contains(body, []byte(text)) }; {
		case down.Load():
			w.WriteHeader(http.StatusServiceUnavailable)
		case contract.HasOp(body, contract.OpDescribe):
			io.WriteString(w, `{"v":1,"name":"chat","version":1}`)
		case contract.HasOp(body, contract.OpEffect):
			gotLog.Store(has(`"log":[{"position":5,"value":[1]}]`))
			io.WriteString(w, `{"value":1}`)
		case has(`"command":"post"`):
			io.WriteString(w, `{"entities":[{"turns":[{"reply":1,"append":[`+large+"[\r\n1\n]"+`],"effects":[`+
				`{"name":"all","then":"done","log":{"after":0}},{"name":"last","log":{"after":4}}]}]}]}`)
		default:
			refused.Store(has(`"code":"too-large"`))
			io.WriteString(w, `{"entities":[{"turns":[{"reply":1}]}]}`)
		}
	}))
	defer s.Close()
	c := f.servingAt("a", s.URL)
	m := f.start(c)
	f.settled()
	require.Equal(t, "200 1", m.hit(t, "x", "post"))
	require.Eventually(t, func() bool { return gotLog.Load() && refused.Load() }, patience, poll)
	down.Store(true)
	require.NoError(t, f.stop(m))

	m = f.start(c)
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		page, err := m.api(t).ReadLog(t.Context(), "hits", "x", url.Values{"before": {"end"}})
		require.NoError(c, err)
		assert.Equal(c, []contract.Entry{{Position: 5, Value: []byte("[1]")}}, page.Entries)
	}, patience, poll)
	require.NoError(t, f.stop(m))
}
