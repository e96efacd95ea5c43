//go:build linux

package e2e

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// alertCase is one cluster with a fault, or with none.
type alertCase struct {
	name   string
	set    []string
	fires  []string // an alert's name without "Drover", and optionally a space and label matchers
	allows []string // alerts that the fault may cause as well; any other fails the test
	cause  func(m *monitored)
}

const certDay = 24 * time.Hour

// threeReplicas are the settings of a production cluster.
var threeReplicas = slices.Concat(production,
	[]string{"type.order.standby=2", "type.order.min_replicas=2", "raft.bootstrap_expect=3"})

var alertCases = []alertCase{
	{name: "rolling-restart", set: threeReplicas, allows: []string{"NodeRestarting"}, cause: restartInTurn},
	{name: "renewed-certificates", cause: func(m *monitored) {
		// Each is a little past two thirds of its lifetime.
		m.define("a", m.p.secured(m.p.issue(m.t, "short", 17*time.Hour, 7*time.Hour))...)
		m.define("b", m.p.secured(m.p.issue(m.t, "usual", 62*certDay, 28*certDay))...)
		m.run()
		m.await(`count(drover_certificate_expiry_timestamp_seconds{cluster="$cluster"}) == 2`)
		m.await(m.outlastsAlerts())
	}},
	{name: "type-removed", allows: []string{"NoLeader", "NodeDown"}, cause: func(m *monitored) {
		m.run("a")
		a := m.node("a")
		a.must(http.MethodPost, "/entities/order/1", []byte(`{"place":1}`), nil)
		a.terminate()
		a.config = keepingConfig(m.t, "embedded")
		m.set = slices.DeleteFunc(m.set, func(s string) bool { return strings.HasPrefix(s, "type.order.") })
		m.run()
		m.await(`drover_type_hosts{cluster="$cluster",type="order"} == 0`)
		m.await(m.outlastsAlerts())
		cli(m.t, "cluster", "drop-type", "order", "--confirm", "--address", a.http)
		m.await(`absent(drover_type_hosts{cluster="$cluster",type="order"})`)
	}},
	{
		name: "node-killed",
		set: []string{"raft.bootstrap_expect=3", "type.counter.standby=2", "type.counter.min_replicas=2",
			"type.counter.place=eager", "type.kv.place=eager", "type.order.role=orders"},
		fires: []string{`NodeDown instance="c"`, `TypeWithoutHost type="order"`, `ShardsWithoutOwner type="kv"`,
			`RequestsFailing type="kv"`, `ShardsUnderReplicated type="counter"`},
		cause: func(m *monitored) {
			a := m.define("a")
			m.define("b")
			c := m.define("c", `roles=["coordinator","compute","orders"]`)
			m.run()
			m.traffic(a, "counter", `{"add":1}`)
			m.traffic(a, "kv", `{"put":1}`)
			m.await(`drover_shards{cluster="$cluster",instance="c",type="kv"} > 0`)
			m.await(`sum(drover_shards_under_replicated{cluster="$cluster"}) == 0`)
			c.kill()
		},
	},
	{
		name: "quorum-lost", set: []string{"raft.bootstrap_expect=3"},
		fires: []string{"NoLeader", `NodeNotReady instance="a"`}, allows: []string{"NodeDown"},
		cause: func(m *monitored) {
			m.run("a", "b", "c")
			m.node("b").kill()
			m.node("c").kill()
		},
	},
	{name: "one-voter-of-two-nodes", fires: []string{`SinglePointOfFailure type=""`}, cause: func(m *monitored) {
		m.run("a", "b")
	}},
	{name: "all-down", fires: []string{"NoLeader", "NodeDown"}, cause: func(m *monitored) {
		m.run("a")
		m.node("a").kill()
	}},
	{name: "crash-loop", fires: []string{`NodeRestarting instance="b"`}, cause: func(m *monitored) {
		m.run("a", "b")
		for b, crashes := m.node("b"), 0; crashes < 5; crashes++ {
			m.await(`up{cluster="$cluster",instance="b"} == 1`)
			b.kill()
			m.await(`up{cluster="$cluster",instance="b"} == 0`)
			b.start()
			b.awaitReady()
		}
	}},
	{name: "leader-not-scraped", fires: []string{`NodeDown instance="a"`}, cause: func(m *monitored) {
		m.run("a", "b")
		m.await(`drover_leader{cluster="$cluster",instance="a"} == 1`)
		m.p.scrape(m.t, m.name, &node{name: "a", http: freeAddress(m.t)}, m.node("b"))
	}},
	{
		name:   "standby-gone-from-discovery",
		set:    []string{"type.counter.standby=1", "type.counter.min_replicas=2"},
		fires:  []string{`NodeDown instance=""`, `WritesBlocked type="counter"`},
		allows: []string{"RequestsFailing", "ShardsUnderReplicated", "ShardsWithoutOwner"},
		cause: func(m *monitored) {
			m.run("a", "b")
			m.traffic(m.node("a"), "counter", `{"add":1}`)
			m.await(`drover_commit_seconds_count{cluster="$cluster",instance="a",type="counter"} > 10`)
			m.p.scrape(m.t, m.name, m.node("a"))
			m.node("b").kill()
		},
	},
	{
		name: "rule-violated", set: []string{"type.counter.standby=1"}, fires: []string{`RuleViolated type="counter"`},
		cause: func(m *monitored) {
			m.run("a", "b")
			m.traffic(m.node("a"), "counter", `{"add":1}`)
			m.await(`sum(drover_shards{cluster="$cluster",type="counter"}) > 0 and ` +
				`sum(drover_shards_under_replicated{cluster="$cluster"}) == 0`)
			cli(m.t, "cluster", "set", "type.counter.require", "name=a", "--force", "--address", m.node("a").http)
		},
		allows: []string{"ShardsUnderReplicated"},
	},
	{
		name: "audit-file-fails", set: []string{"log.audit_file=/dev/null/audit"},
		fires: []string{"AuditRecordsDropped"},
		cause: func(m *monitored) {
			m.run("a")
			m.await(`drover_audit_records_dropped_total{cluster="$cluster"} == 0`)
			m.node("a").must(http.MethodPost, "/cluster/resume", nil, nil)
		},
	},
	{
		name: "backup-fails", set: []string{"backup.to=/dev/null/backups"}, fires: []string{"BackupFailing"},
		cause: func(m *monitored) { m.run("a") },
	},
	{
		name:   "strategy-allocates-nothing",
		set:    []string{"type.kv.strategy=../host/testdata/attack/homeless.wasm"},
		fires:  []string{`ShardsWithoutOwner type="kv"`, `StrategyFinding finding="unallocated"`},
		allows: []string{"RequestsFailing", "StrategyFailing"},
		cause: func(m *monitored) {
			m.run("a")
			// The module's answer is valid only for one shard. With more, the fallback would allocate them.
			a := m.node("a")
			m.repeat(func(int) { a.do(http.MethodPost, "/entities/kv/0?timeout=3s", []byte(`{"put":1}`), nil) })
		},
	},
	{
		name: "strategy-loops", set: []string{"raft.bootstrap_expect=3", "type.kv.max_failures=1000",
			"type.kv.place=eager", "type.counter.place=eager", "type.counter.budget=5s"},
		fires: []string{`StrategyFailing type="kv"`, `StrategyFinding type="kv"`, "StrategyReverted"},
		cause: func(m *monitored) {
			m.run("a", "b", "c")
			for _, typ := range []string{"counter", "kv"} {
				m.node("a").must(http.MethodPut, "/cluster/strategies/"+typ+"?force=1",
					[]byte(readWhole(m.t, looping)), nil)
			}
		},
	},
	{
		name: "disk-full", fires: []string{`StorageFaulty store="embedded"`, `StorageFaulty store="raft"`},
		allows: []string{"NoLeader", "NodeNotReady", "NodeUnhealthy", "RequestsFailing"},
		cause: func(m *monitored) {
			a := m.define("a")
			a.spawnFillable()
			m.run()
			m.traffic(a, "counter", `{"add":1}`)
			m.await(`drover_commit_seconds_count{cluster="$cluster",type="counter"} > 30`)
			a.fill(true)
			m.traffic(a, "kv", `{"put":1}`) // allocating its shards writes to the Raft log
		},
	},
	{
		name: "corrupt-table", set: []string{"type.kv.shards=1"}, cause: corruptTable,
		fires: []string{"StateCorrupt"}, allows: []string{"NoLeader", "NodeDown"}, // its only node restarts
	},
	{name: "diverged-store", fires: []string{"StoreDiverged"}, cause: func(m *monitored) {
		require.NoError(m.t, os.MkdirAll(filepath.Join(m.define("a").data(), "store.diverged-1"), 0o700))
		m.run()
	}},
	{name: "skewed-clock", fires: []string{"ClockSkewed"}, cause: func(m *monitored) {
		m.standIn(func() string { return "drover_clock_skew_seconds -3600" })
	}},
	{name: "stalled-store", fires: []string{"StoreStalled"}, cause: func(m *monitored) {
		began := time.Now()
		m.standIn(func() string {
			return fmt.Sprint("drover_store_stalled_seconds_total ", time.Since(began).Seconds())
		})
	}},
	{name: "newer-states", fires: []string{`StatesUnreadable type="order"`}, cause: func(m *monitored) {
		m.standIn(func() string { return `drover_service_unreadable_states{type="order"} 3` })
	}},
	{name: "service-down", fires: []string{`ServiceFailing type="order"`}, cause: func(m *monitored) {
		m.run("a")
		m.await(`drover_service_up{cluster="$cluster"} == 1`)
		m.service.Close()
	}},
	{
		name: "service-down-on-one-node", allows: []string{"ServiceFailing"},
		fires: []string{`NodeUnhealthy node="b",cause="service",type="order"`},
		cause: func(m *monitored) {
			sidecar := httptest.NewServer(http.HandlerFunc(serveOrders))
			defer sidecar.Close()
			m.define("a")
			m.define("b", "type.order.url="+sidecar.URL)
			m.run()
			m.await(`sum(drover_service_up{cluster="$cluster"}) == 2`)
		},
	},
	{name: "send-fails", fires: []string{`WorkStuck type="order"`, "ServiceFailing"}, cause: func(m *monitored) {
		m.run("a")
		m.await(`drover_service_up{cluster="$cluster"} == 1`)
		m.node("a").must(http.MethodPost, "/entities/order/sender", []byte(`{"send":1}`), nil)
		m.traffic(m.node("a"), "order", `{"fail":1}`)
	}},
	{
		name: "feed-fails", fires: []string{`FeedBehind type="order",feed="sql"`}, allows: []string{"ServiceFailing"},
		cause: func(m *monitored) {
			m.run("a")
			m.node("a").must(http.MethodPost, "/cluster/data/order/import", []byte(`{"id":"1","state":1}`), nil)
			m.service.Close()
			cli(m.t, "cluster", "set", "type.order.feeds.sql", "toSql", "--address", m.node("a").http)
		},
	},
	{name: "index-blocked", fires: []string{`IndexBlocked type="kv",index="x"`}, cause: func(m *monitored) {
		m.run("a")
		m.node("a").must(http.MethodPost, "/entities/kv/1", []byte(`{"put":{"a":[1],"b":[2]}}`), nil)
		cli(m.t, "cluster", "set", "type.kv.indexes.x", "Doc.a,Doc.b", "--address", m.node("a").http)
	}},
	{name: "send-refused", fires: []string{`SendsRefused type="order"`}, cause: func(m *monitored) {
		m.run("a")
		m.await(`drover_service_up{cluster="$cluster"} == 1`)
		m.node("a").must(http.MethodPost, "/entities/order/sender", []byte(`{"offer":1}`), nil)
	}},
	{
		name: "overload", cause: overload,
		fires: []string{`Overloaded type="order"`}, allows: []string{"RequestsFailing"},
	},
	{
		name: "worker-unhealthy", fires: []string{`WorkersUnhealthy type="` + workerType + `"`},
		cause: func(m *monitored) {
			m.callsOfWorkers(func(int) string { return `"name":"w","id":"0123456789abcdef","unhealthy":"no disk"` })
		},
		allows: []string{"ShardsWithoutOwner", "ShardsNotServed"},
	},
	{
		name: "workers-vanish", fires: []string{`WorkersFailing type="` + workerType + `"`, "WorkersLost"},
		cause: func(m *monitored) {
			m.callsOfWorkers(func(i int) string { return fmt.Sprintf(`"name":"w%d","id":"%016d"`, i, i) })
		},
		allows: []string{"ShardsWithoutOwner"},
	},
	{name: "unmatched-name", fires: []string{`NameWithoutWorker type="` + workerType + `"`}, cause: func(m *monitored) {
		m.config = withWorkerType(m.t, m.config, 4, "worker.named = true")
		m.run("a")
		m.runWorker(m.node("a"))
		m.await(`drover_workers{cluster="$cluster",state="up"} == 1`)
		cli(m.t, "shard", "put", workerType, "gate", "--require", "site=oslo", "--address", m.node("a").http)
		m.await(m.outlastsAlerts())
	}},
	{name: "deadly-shard", fires: []string{"ShardQuarantined"}, cause: func(m *monitored) {
		m.standIn(func() string { return `drover_worker_quarantined_shards{type="poller"} 1` })
	}},
	{name: "stuck-preparation", fires: []string{"PreparationStuck"}, cause: func(m *monitored) {
		m.standIn(func() string { return `drover_worker_stuck_preparations{type="poller"} 1` })
	}},
	{name: "stuck-start", fires: []string{"ShardsNotServed"}, cause: func(m *monitored) {
		m.standIn(func() string { return `drover_worker_unserved_shards{type="poller"} 1` })
	}},
	{name: "load-report", fires: []string{`LoadReportFailing type="counter"`}, cause: func(m *monitored) {
		m.define("a", "type.counter.load.url=http://"+freeAddress(m.t), `type.counter.load.metrics=["cost"]`)
		m.run()
	}},
	{
		name: "certificates-not-renewed",
		fires: []string{`CertificateExpiring instance="a",severity="warning"`,
			`CertificateExpiring instance="b",severity="critical"`, `ReloadFailing instance="a"`},
		cause: func(m *monitored) {
			m.define("a", m.p.secured(m.p.issue(m.t, "yearly", 345*certDay, 20*certDay))...)
			m.define("b", m.p.secured(m.p.issue(m.t, "daily", 23*time.Hour, time.Hour))...)
			m.run()
			m.p.write(m.t, "yearly.pem", "not a certificate")
		},
	},
}

// callsOfWorkers starts a node with a worker type, and repeats calls with some fields until the test ends.
func (m *monitored) callsOfWorkers(fields func(i int) string) {
	m.config = withWorkerType(m.t, m.config, 4)
	m.run("a")
	m.repeat(func(i int) { m.node("a").do(http.MethodPost, "/workers/"+workerType, []byte("{"+fields(i)+"}"), nil) })
}

// standIn has a server report a sample in place of a node, for a fault that a test cannot cause in one process.
func (m *monitored) standIn(sample func() string) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain; version=0.0.4")
		fmt.Fprintf(w, "drover_has_leader 1\n%s\n", sample())
	}))
	m.t.Cleanup(server.Close)
	m.p.scrape(m.t, m.name, &node{name: "a", http: server.Listener.Addr().String()})
}

// outlastsAlerts returns a query that has data once the slowest alert would have fired for a fault that begins now.
func (m *monitored) outlastsAlerts() string {
	var longest float64
	for _, r := range m.p.rules(m.t) {
		longest = max(longest, r.Duration)
	}
	return fmt.Sprintf("vector(time()) > %d", time.Now().Unix()+int64(1.2*longest))
}

// restartInTurn restarts each node under load, round after round, for longer than any alert waits. That is
// a restart loop in the end, but not in the first two rounds.
func restartInTurn(m *monitored) {
	m.run("a", "b", "c")
	for _, n := range m.nodes {
		m.traffic(n, "counter", `{"add":1}`)
		m.traffic(n, "order", `{"place":1}`)
	}
	m.await(`sum(drover_request_seconds_count{cluster="$cluster",outcome="ok"}) > 200`)
	for enough, round, done := m.outlastsAlerts(), 1, false; !done; round++ {
		for _, n := range m.nodes {
			n.terminate()
			m.await(fmt.Sprintf(`up{cluster="$cluster",instance=%q} == 0`, n.name))
			n.start()
			n.awaitReady()
			m.await(fmt.Sprintf(`drover_ready{cluster="$cluster",instance=%q} == 1`, n.name))
		}
		if round <= 2 {
			m.await(`absent(ALERTS{cluster="$cluster",alertname="DroverNodeRestarting"})`)
		}
		samples, err := m.p.query(enough)
		require.NoError(m.t, err)
		done = len(samples) > 0
	}
	m.await(m.outlastsAlerts())
}

// overload sends one entity more commands than its service can run in time. The node stays healthy and ready.
func overload(m *monitored) {
	slow := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		<-time.After(100 * time.Millisecond)
		serveOrders(w, r)
	}))
	m.t.Cleanup(slow.Close)
	a := m.define("a", "type.order.url="+slow.URL)
	m.run()
	for range 20 {
		m.repeat(func(int) { a.do(http.MethodPost, "/entities/order/hot?timeout=1s", []byte(`{"place":1}`), nil) })
	}
	m.await(`ALERTS{cluster="$cluster",alertname="DroverOverloaded",alertstate="firing"}`)
	m.await(`min_over_time(drover_ready{cluster="$cluster"}[30s]) == 1`)
	m.await(`absent_over_time(drover_member_unhealthy{cluster="$cluster"}[1h])`)
}

// corruptTable flips a bit in a stored value, and reads it. Large values on either side keep the shard's own rows,
// which the node needs to start, out of that block.
func corruptTable(m *monitored) {
	m.run("a")
	a, marker := m.node("a"), rand.Text()
	for i := range 9 {
		value := ""
		for j := range 2000 {
			if value += rand.Text(); i == 4 && j == 1000 {
				value += marker
			}
		}
		a.must(http.MethodPost, fmt.Sprint("/entities/kv/", i), []byte(`{"put":"`+value+`"}`), nil)
	}
	a.terminate()
	a.start() // writes the log to a table
	a.awaitReady()
	a.terminate()
	tables, err := filepath.Glob(filepath.Join(a.data(), "store", "*.sst"))
	require.NoError(m.t, err)
	for _, table := range tables {
		data := []byte(readWhole(m.t, table))
		if at := bytes.Index(data, []byte(marker)); at >= 0 {
			data[at] ^= 1
			require.NoError(m.t, os.WriteFile(table, data, 0o600))
		}
	}
	a.start()
	a.awaitReady()
	require.Error(m.t, a.do(http.MethodPost, "/entities/kv/4", []byte(`{"get":true}`), nil))
}

// Every shipped alert has a fault in alertCases.
func TestAlertsHaveFaults(t *testing.T) {
	tested := map[string]bool{}
	for _, c := range alertCases {
		for _, alert := range c.fires {
			tested["Drover"+strings.Fields(alert)[0]] = true
		}
	}
	shipped := map[string]bool{}
	for line := range strings.Lines(readWhole(t, monitoringFiles+"drover-alerts.yml")) {
		if _, name, ok := strings.Cut(line, "- alert: "); ok {
			shipped[strings.TrimSpace(name)] = true
		}
	}
	assert.Equal(t, shipped, tested)
}

// One Prometheus watches all the clusters of alertCases, at ten times the speed. Each fault raises its alerts and no
// others.
func TestLongAlerts(t *testing.T) {
	p := startPrometheus(t, 10)
	for _, c := range alertCases {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			m := newMonitored(t, p, c.name, c.set...)
			t.Cleanup(func() { p.scrape(t, c.name) })
			c.cause(m)
			const firing = `ALERTS{cluster=%q,alertstate="firing",alertname%s}`
			expected := slices.Clone(c.allows)
			if !slices.Equal(c.set, threeReplicas) { // the other clusters lack voters or standbys
				expected = append(expected, "SinglePointOfFailure")
			}
			for _, alert := range c.fires {
				name, labels, _ := strings.Cut(alert, " ")
				m.await(fmt.Sprintf(firing, c.name, `="Drover`+name+`",`+labels))
				expected = append(expected, name)
			}
			others := fmt.Sprintf(firing, c.name, `!~"Drover(`+strings.Join(expected, "|")+`)"`)
			fired, err := p.query("last_over_time(" + others + "[1h])")
			require.NoError(t, err)
			assert.Empty(t, fired, "unexpected alerts")
			p.rules(t)
		})
	}
}
