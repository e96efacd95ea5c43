//go:build linux

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/worker"
)

// monitored is a cluster that Prometheus scrapes.
type monitored struct {
	*cluster
	p       *prometheus
	name    string // the label cluster
	config  string
	service *httptest.Server
}

// newMonitored returns a cluster without nodes. Its types are counter, kv, and order, a service.
func newMonitored(t *testing.T, p *prometheus, name string, set ...string) *monitored {
	service := httptest.NewServer(http.HandlerFunc(serveOrders))
	t.Cleanup(service.Close)
	text := readWhole(t, keepingConfig(t, "embedded")) + fmt.Sprintf(
		"\n[[type]]\nname = \"order\"\nentity = \"http\"\nurl = %q\npersistence = \"embedded\"\n"+
			"strategy = \"builtin:leastshard\"\n", service.URL)
	common := []string{"type.counter.shards=6", "type.kv.shards=6", "type.order.shards=6", "sharding.lease_ttl=10s",
		"raft.heartbeat_timeout=2s"}
	return &monitored{
		cluster: newCluster(t, slices.Concat(common, set)...), p: p, name: name, service: service,
		config: p.write(t, name+".toml", text),
	}
}

// serveOrders is a service whose command "fail" fails, and whose command "send" sends that to another entity.
func serveOrders(w http.ResponseWriter, r *http.Request) {
	var request struct {
		Op       string
		Entities []struct{ Turns []struct{ Command string } }
	}
	if json.NewDecoder(r.Body).Decode(&request) != nil || request.Op == "describe" {
		fmt.Fprint(w, `{"v":1,"name":"order","version":1}`)
		return
	}
	var answers []string
	for _, e := range request.Entities {
		outcome := `{"reply":1}`
		switch e.Turns[0].Command {
		case "fail":
			outcome = `{"failed":"on request"}`
		case "send":
			outcome = `{"reply":1,"sends":[{"type":"order","id":"receiver","command":"fail"}]}`
		case "refuse":
			outcome = `{"refused":{"code":"closed","text":"on request"}}`
		case "offer":
			outcome = `{"reply":1,"sends":[{"type":"order","id":"receiver","command":"refuse"}]}`
		}
		answers = append(answers, `{"turns":[`+outcome+`]}`)
	}
	fmt.Fprintf(w, `{"entities":[%s]}`, strings.Join(answers, ","))
}

// define adds a node.
func (m *monitored) define(name string, set ...string) *node {
	n := m.add(name, set...)
	n.config = m.config
	return n
}

// run adds nodes, starts all that are defined, and waits until Prometheus sees them ready.
func (m *monitored) run(names ...string) {
	m.t.Helper()
	for _, name := range names {
		m.define(name)
	}
	for _, n := range m.nodes {
		if !n.running() {
			n.start()
		}
	}
	m.p.scrape(m.t, m.name, m.nodes...)
	m.await(fmt.Sprintf(`sum(drover_ready{cluster="$cluster"}) == %d`, len(m.nodes)))
}

// await waits until a query, in which $cluster stands for this cluster, returns a number.
func (m *monitored) await(expr string) {
	m.t.Helper()
	m.p.await(m.t, strings.ReplaceAll(expr, "$cluster", m.name))
}

// traffic sends a message to twenty entities of a type in turn until the test ends, whatever the answers are.
func (m *monitored) traffic(via *node, typ, message string) {
	m.repeat(func(i int) {
		via.do(http.MethodPost, fmt.Sprintf("/entities/%s/%d?timeout=3s", typ, i%20), []byte(message), nil)
	})
}

// runWorker runs a worker whose shards report the metric cost, until the test ends.
func (m *monitored) runWorker(via *node) {
	w, err := worker.New(worker.Config{
		Type: workerType, Name: "w", Addresses: []string{via.http}, Logger: slog.New(slog.DiscardHandler),
		Handle: func(ctx context.Context, s *worker.Shard) error {
			s.SetLoad("cost", 100)
			<-ctx.Done()
			return nil
		},
	})
	require.NoError(m.t, err)
	var wg sync.WaitGroup
	m.t.Cleanup(wg.Wait)
	wg.Go(func() { _ = w.Run(m.t.Context()) }) // the queries show whether it has run
}

// repeat calls send up to ten times a second, until the test ends.
func (m *monitored) repeat(send func(i int)) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	m.t.Cleanup(func() { cancel(); wg.Wait() })
	wg.Go(func() {
		pace := time.NewTicker(100 * time.Millisecond)
		defer pace.Stop()
		for i := 0; ctx.Err() == nil; i++ {
			send(i)
			<-pace.C
		}
	})
}

// Prometheus scrapes a cluster with the shipped configuration. Every query of the Grafana dashboard returns data, and
// a node that is killed raises its alert until it is back. TestLongAlerts covers the other alerts.
func TestPrometheus(t *testing.T) {
	beside(t)
	p := startPrometheus(t, 60)
	m := newMonitored(t, p, "dashboard")
	m.config = withWorkerType(t, m.config, 4, `load.metrics = ["cost"]`)
	a := m.define("a")
	b := m.define("b", p.secured(p.issue(t, "b", time.Hour, 24*time.Hour))...)
	m.run()
	m.runWorker(a)
	m.traffic(a, "counter", `{"add":1}`)
	m.traffic(a, "order", `{"place":1}`)
	require.Error(t, a.do(http.MethodPost, "/entities/misspelt/1", []byte(`{"add":1}`), nil))

	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	require.NoError(t, json.Unmarshal([]byte(readWhole(t, monitoringFiles+"drover-dashboard.json")), &dashboard))
	require.NotEmpty(t, dashboard.Panels)
	variables := strings.NewReplacer("$type", ".*", "$__rate_interval", "1m")
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			m.await(variables.Replace(target.Expr))
		}
	}
	m.await(`sum(drover_commit_seconds_count{type="counter"}) > 1`)
	m.await(`absent({type="misspelt"})`)

	const down = `ALERTS{alertname="DroverNodeDown",instance="b",alertstate="firing"}`
	b.kill()
	m.await(down)
	p.rules(t)
	b.start()
	m.await("absent(" + down + ")")
}
