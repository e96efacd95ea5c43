//go:build unix

package node

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"math"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// reading is the state of a compiled-in kind. JSON cannot represent it once Level is NaN.
type reading struct {
	Count int64   `json:"count"`
	Level float64 `json:"level"`
}

type eventTotal struct {
	Sum int `json:"sum"`
}

// desk is a cluster with the service types ticket and archive, the compiled-in type gauge, and the type sum, whose
// kind has events.
type desk struct {
	*fleet
	url, database string
	release       atomic.Pointer[string] // that the service names; nil: none
	turns         atomic.Int64           // that the service has run
	configure     func(*Config)
}

// onBothEngines runs a test with each storage engine.
func onBothEngines(t *testing.T, test func(*testing.T, *desk)) {
	for _, store := range []string{"embedded", "postgres"} {
		runOn(t, store, func(t *testing.T) {
			d := newDesk(t)
			if store == "postgres" {
				d.database = pgtest.Start(t).URL
			}
			test(t, d)
		})
	}
}

func newDesk(t *testing.T) *desk {
	d := &desk{fleet: newFleet(t), configure: func(*Config) {}}
	service := bubble.Serve(t, d)
	t.Cleanup(service.Close)
	d.url = service.URL
	added := durable.Event[eventTotal, int]{Name: "added"}
	d.more = []sharding.Kind{
		durable.New("gauge", durable.Options[reading]{},
			durable.On(durable.Command[reading, int64, bool]{Name: "write"},
				func(r *reading, _ *durable.Turn, n int64) (bool, error) {
					if r.Count = n; n < 0 {
						r.Level = math.NaN()
					}
					return true, nil
				})),
		durable.New("sum", durable.Options[eventTotal]{History: 2},
			durable.Apply(added, func(s *eventTotal, n int) { s.Sum += n }),
			durable.On(durable.Command[eventTotal, int, bool]{Name: "write"},
				func(_ *eventTotal, t *durable.Turn, n int) (bool, error) { added.Emit(t, n); return true, nil })),
	}
	return d
}

// open starts nodes, and gives each one a shard of ticket.
func (d *desk) open(names ...string) *desk {
	for _, name := range names {
		c := d.keeping(name)
		base := c.Types[0]
		if c.Types = nil; d.database != "" {
			base.Persistence, c.Postgres.URL = config.PersistPostgres, config.Secret(d.database)
		}
		for _, name := range []string{"ticket", "archive", "gauge", "sum"} {
			ty := base
			if ty.Name, ty.Entity = name, name; name == "ticket" || name == "archive" {
				ty.Entity, ty.URL, ty.Service.Timeout = "http", d.url, patience
			}
			c.Types = append(c.Types, ty)
		}
		d.configure(c)
		d.start(c)
		d.settled()
	}
	for i, m := range d.all() {
		require.NoError(d.t, m.admin.MoveShard(d.t.Context(), "ticket", sharding.ShardID(i), m.self.Node))
	}
	return d
}

// ServeHTTP is the service. "write" stores its message and replies with it; "append" adds it to the log.
func (d *desk) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var request contract.Request
	body, _ := io.ReadAll(r.Body)
	if json.Unmarshal(body, &request) != nil || request.Op == contract.OpDescribe {
		io.WriteString(w, `{"v":1,"name":"ticket","version":2,"reads":["read"]}`)
		return
	}
	var answer contract.Results
	for _, e := range request.Entities {
		d.turns.Add(1)
		turn := e.Turns[0]
		result := &contract.Result{Turns: []contract.Outcome{{Reply: turn.Message}}}
		switch outcome := &result.Turns[0]; turn.Command {
		case "write":
			result.Version, result.State = 2, turn.Message
		case "append":
			outcome.Append = []json.RawMessage{turn.Message}
		case "delete":
			outcome.Delete = true
		case "arm":
			outcome.Alarms = map[string]*contract.Alarm{"ring": {At: turn.Now + 1e9, Message: turn.Message}}
		case "read":
			if e.State != nil {
				outcome.Reply = e.State
			}
		}
		answer.Entities = append(answer.Entities, result)
	}
	if release := d.release.Load(); release != nil {
		w.Header().Set("Drover-Release", *release)
	}
	json.NewEncoder(w).Encode(answer)
}

func (d *desk) api() *client.Client { return d.all()[0].api(d.t) }

// ask runs a command, and returns the reply.
func (d *desk) ask(typ, id, command, message string) string {
	d.t.Helper()
	reply, err := d.api().Ask(d.t.Context(), typ, id, []byte(`{"`+command+`":`+message+`}`), "", patience)
	require.NoError(d.t, err)
	return string(reply)
}

func (d *desk) export(r spec.ExportRequest) []byte {
	d.t.Helper()
	var text bytes.Buffer
	require.NoError(d.t, d.api().Export(d.t.Context(), r, &text))
	return text.Bytes()
}

// states returns the exported states of a type, by ID.
func (d *desk) states(typ sharding.TypeName) map[string]string {
	d.t.Helper()
	states := map[string]string{}
	for id, line := range exportedLines(d.t, d.export(spec.ExportRequest{Type: typ})) {
		states[id] = string(line.State)
	}
	return states
}

func (d *desk) backUp() []byte {
	var file bytes.Buffer
	require.NoError(d.t, d.all()[0].admin.Backup(d.t.Context(), &file, false))
	return file.Bytes()
}

type exportedLine struct {
	ID, EscapedID, ETag, Unreadable string
	Version                         int
	State, Before                   json.RawMessage
	Stored                          []byte
	Log                             []contract.Entry
}

// exportedLines decodes an export, and joins the lines of each entity.
func exportedLines(t *testing.T, text []byte) map[string]exportedLine {
	lines := map[string]exportedLine{}
	for text := range bytes.Lines(text) {
		var line exportedLine
		require.NoError(t, json.Unmarshal(text, &line))
		require.Nil(t, lines[line.ID].State, "a line of %q follows its state", line.ID)
		line.Log = append(lines[line.ID].Log, line.Log...)
		lines[line.ID] = line
	}
	return lines
}

// kill ends a node without a handoff.
func (d *desk) kill(m *member) {
	m.life.Fail(errors.New("killed"))
	_ = d.stop(m)
}
