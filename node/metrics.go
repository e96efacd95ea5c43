package node

import (
	"strconv"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/machine"
	"github.com/droverhq/drover/internal/strategist"
	"github.com/droverhq/drover/internal/swap"
	"github.com/droverhq/drover/internal/transport"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/coordinator"
	"github.com/droverhq/drover/sharding/region"
)

// metrics are this node's, documented in docs/metrics.md. Most are read from the parts when they are asked for.
type metrics struct {
	n        *Node
	registry *prometheus.Registry
	notes    *prometheus.CounterVec
	files    *prometheus.CounterVec
	descs    map[string]*prometheus.Desc
}

// metricDocs lists the metrics that are read from the parts: name, help, labels.
var metricDocs = []struct {
	name, help string
	labels     []string
}{
	{"drover_directives_dropped_total", "Orders of a coordinator that did not count, by reason.", []string{"reason"}},
	{"drover_waiting_messages", "Messages that wait in buffers and mailboxes: at most sharding.buffer_messages.", nil},
	{"drover_waiting_bytes", "Bytes of these messages: at most sharding.buffer_bytes.", nil},
	{"drover_waiting_refused_total", "Messages for which buffers and mailboxes had no room.", nil},
	{"drover_dead_letters_total", "Messages that reached no entity or no routee.", nil},
	{"drover_entity_panics_total", "Panics of entity code.", nil},
	{"drover_bad_frames_total", "Frames of peers that did not decode or came over the wrong connection.", nil},
	{"drover_sender_claims_dropped_total",
		"What peers said of too many senders that the map does not have: it did not count.", nil},
	{"drover_asks_total", "Asks sent from this node.", nil},
	{"drover_tells_total", "Tells sent from this node.", nil},
	{"drover_shards_suspended_total",
		"Shards that stopped serving because their lease lapsed or was taken, each time.", nil},
	{"drover_send_errors_total", "Frames that surely did not leave this node.", nil},
	{"drover_entities", "Live entities on this node, by type.", []string{"type"}},
	{"drover_entities_evicted_total", "Durable entities that were passivated to free memory.", nil},
	{"drover_memory_limit_bytes", "The memory limit from which this node derives its budgets, in bytes.", nil},
	{"drover_stuck_work",
		"Alarms, Sends, effects and answers on this node that have failed three times in a row, by type.",
		[]string{"type"}},
	{"drover_shards", "Shards that run on this node, by type.", []string{"type"}},
	{"drover_members", "Members that gossip knows, by state.", []string{"state"}},
	{"drover_versions",
		"Releases that the nodes which host shards run; above 1 the built-in strategies move nothing.", nil},
	{"drover_leader", "1 on the node whose coordinator leads.", nil},
	{"drover_rebalancing_paused", "1 while an operator has paused rebalancing, as this raft server's log has it.", nil},
	{"drover_term", "Newest term of a coordinator that this node has seen.", nil},
	{"drover_active_version",
		"The cluster's version: what nodes may write for one another. It grows after an upgrade.", nil},
	{"drover_members_behind", "Nodes that hold up the next version; only on the node whose coordinator leads.", nil},
	{"drover_raft_voters", "Voters of the replicated log, as this raft server knows them.", nil},
	{"drover_map_index", "Revision of the shard map that this node has applied.", nil},
	{"drover_transport_frames_sent_total", "Frames sent, by class.", []string{"class"}},
	{"drover_transport_frames_received_total", "Frames received, by class.", []string{"class"}},
	{"drover_transport_frames_rejected_total",
		"Frames that were not taken, because the queue to the peer was full, it was away, or they were too large, " +
			"by class.", []string{"class"}},
	{"drover_transport_frames_lost_total",
		"Frames that waited for a peer when the connection to it ended, by class.", []string{"class"}},
	{"drover_transport_bytes_sent_total", "Bytes of frames sent, by class.", []string{"class"}},
	{"drover_transport_bytes_received_total", "Bytes of frames received, by class.", []string{"class"}},
	{"drover_transport_refused_total", "Connections refused in the handshake, by reason.", []string{"reason"}},
	{"drover_strategy_calls_total", "Calls of a type's strategy made by this node as leader, by type.",
		[]string{"type"}},
	{"drover_strategy_failures_total", "Calls that gave no decision, by type.", []string{"type"}},
	{"drover_strategy_verdicts_total",
		"Calls of the strategy that a type has at present made by this node as leader, by verdict.",
		[]string{"type", "strategy", "verdict"}},
	{"drover_strategy_fuel_total",
		"Fuel that its calls have used, where that is known, in units.", []string{"type", "strategy"}},
	{"drover_strategy_seconds", "Time of its calls, in seconds.", []string{"type", "strategy"}},
	{"drover_shadow_calls_total", "Calls of a type's shadows made by this node as leader, by type.", []string{"type"}},
	{"drover_shadow_failures_total", "Calls of a type's shadows that gave no decision, by type.", []string{"type"}},
	{"drover_shadow_differed_total",
		"Questions that a type's shadow answered otherwise than the strategy in force, by type.", []string{"type"}},
	{"drover_strategy_drifting_nodes",
		"Nodes whose files name another strategy for a type than the one in force, as this raft server's log has it.",
		[]string{"type"}},
	{"drover_router_sent_total",
		"Messages that a router of this node has sent, by the node that they went to.", []string{"router", "node"}},
	{"drover_router_depth",
		"Messages that wait on a node or are being handled there, as far as a router that takes the " +
			"smallest mailbox knows.", []string{"router", "node"}},
	{"drover_router_report_age_seconds", "Age of the report behind that depth, in seconds.",
		[]string{"router", "node"}},
	{"drover_routee_handled_total", "Messages that a routee of this node has handled, by path.", []string{"path"}},
	{"drover_routee_failed_total",
		"Messages that a routee of this node has answered with an error, by path.", []string{"path"}},
	{"drover_routee_mailbox_depth",
		"Messages that wait for a routee of this node or are being handled, by path.", []string{"path"}},
	{"drover_records_written_total", "Records of strategy calls that were written to data_dir.", nil},
	{"drover_records_lost_total", "Records of strategy calls that were not, by reason.", []string{"reason"}},
	{"drover_disk_faulty", "1 while raft's log cannot be written, since the disk of data_dir is full or hangs.", nil},
	{"drover_store_faulty",
		"1 while the store of entities that keep state takes no changes, by persistence.", []string{"store"}},
	{"drover_migration_bytes_left",
		"Estimate of the bytes that the copies which this node sends at present still lack.", nil},
	{"drover_migration_bytes_total",
		"Bytes of snapshots that this node has sent, for moves and standbys.", nil},
	{"drover_migrations",
		"Shards of this node whose state is being copied or waits for that, by type.", []string{"type"}},
	{"drover_shards_waiting",
		"Shards of the whole cluster whose state is on a node that is away, by type.", []string{"type"}},
	{"drover_shards_without_standby",
		"Shards of this node that should have a standby and have none, by type.", []string{"type"}},
	{"drover_records_bytes", "Size of the records in data_dir, in bytes.", nil},
}

func newMetrics(n *Node) *metrics {
	m := &metrics{
		n:        n,
		registry: prometheus.NewRegistry(),
		descs:    map[string]*prometheus.Desc{},
		notes: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "drover_coordinator_events_total",
			Help: "What this node's coordinator did while it led, by kind.",
		}, []string{"kind"}),
		files: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "drover_strategy_file_changes_total",
			Help: "Changes of this node's files of strategies, by outcome.",
		}, []string{"type", "outcome"}),
	}
	for _, d := range metricDocs {
		m.descs[d.name] = prometheus.NewDesc(d.name, d.help, d.labels, nil)
	}
	for _, t := range n.cfg.Types {
		for _, outcome := range swap.FileOutcomes {
			m.files.WithLabelValues(t.Name, string(outcome))
		}
	}
	m.registry.MustRegister(m, m.notes, m.files, collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

func (m *metrics) note(c coordinator.Note) { m.notes.WithLabelValues(c.Kind).Inc() }

func (m *metrics) fileChanged(t sharding.TypeName, o swap.FileOutcome) {
	m.files.WithLabelValues(string(t), string(o)).Inc()
}

// Describe implements prometheus.Collector.
func (m *metrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range metricDocs {
		ch <- m.descs[d.name]
	}
}

// counter and gauger give one sample of a metric of metricDocs.
type (
	counter func(name string, v uint64, labels ...string)
	gauger  func(name string, v float64, labels ...string)
)

// Collect implements prometheus.Collector.
func (m *metrics) Collect(ch chan<- prometheus.Metric) {
	count := func(name string, v uint64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(m.descs[name], prometheus.CounterValue, float64(v), labels...)
	}
	gauge := func(name string, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(m.descs[name], prometheus.GaugeValue, v, labels...)
	}
	n := m.n
	select {
	case <-n.ready:
	default:
		return // the parts do not all stand yet
	}
	c := n.data.Counters()
	for r := range c.Dropped {
		if reason := region.DropReason(r).String(); reason != "unknown" {
			count("drover_directives_dropped_total", c.Dropped[r].Load(), reason)
		}
	}
	messages, bytes := n.data.Room().Used()
	gauge("drover_waiting_messages", float64(messages))
	gauge("drover_waiting_bytes", float64(bytes))
	count("drover_waiting_refused_total", n.data.Room().Refused())
	count("drover_entities_evicted_total", n.data.Evicted())
	gauge("drover_memory_limit_bytes", float64(machine.Limit()))
	count("drover_dead_letters_total", c.DeadLetters.Load())
	count("drover_entity_panics_total", c.Panics.Load())
	count("drover_bad_frames_total", c.BadFrames.Load())
	count("drover_sender_claims_dropped_total", c.Claims.Load())
	count("drover_asks_total", c.Asks.Load())
	count("drover_tells_total", c.Tells.Load())
	count("drover_send_errors_total", c.SendErrors.Load())
	count("drover_shards_suspended_total", c.Suspended.Load())
	for _, t := range (api{n}).Types() {
		shards, entities := n.data.Size(t)
		gauge("drover_entities", float64(entities), string(t))
		gauge("drover_shards", float64(shards), string(t))
		stuck, _ := n.data.StuckWork(t)
		gauge("drover_stuck_work", float64(stuck), string(t))
		calls, failures := n.strategies.Strategist.Totals(t)
		count("drover_strategy_calls_total", calls, string(t))
		count("drover_strategy_failures_total", failures, string(t))
		m.strategy(ch, t, count)
		calls, failures, differed := n.strategies.Strategist.ShadowTotals(t)
		count("drover_shadow_calls_total", calls, string(t))
		count("drover_shadow_failures_total", failures, string(t))
		count("drover_shadow_differed_total", differed, string(t))
	}
	for where, store := range n.stores { // unordered: each is a series of its own
		faulty := 0.0
		if store.Refuses() != nil {
			faulty = 1
		}
		gauge("drover_store_faulty", faulty, where)
	}
	m.routing(count, gauge)
	n.collectCopies(count, gauge)
	records := n.records.Stats()
	count("drover_records_written_total", records.Written)
	count("drover_records_lost_total", records.Dropped, "queue_full")
	count("drover_records_lost_total", records.Failed, "write_failed")
	gauge("drover_records_bytes", float64(records.Bytes))
	states := map[string]int{"joining": 0, "up": 0, "failed": 0, "left": 0, "draining": 0}
	stateOf := n.memberStates()
	for _, mem := range n.peers.Members() {
		states[stateOf(mem).String()]++
	}
	for s, v := range states {
		gauge("drover_members", float64(v), s)
	}
	_, term := n.data.Leader()
	_, rev := n.data.Registered()
	lead := 0.0
	if n.leads() {
		lead = 1
	}
	gauge("drover_leader", lead)
	gauge("drover_versions", float64(len(n.versions())))
	gauge("drover_term", float64(term))
	gauge("drover_map_index", float64(rev.Index))
	gauge("drover_active_version", float64(n.data.Authority().Active))
	if lead == 1 {
		gauge("drover_members_behind", float64(n.ripe.Behind()))
	}
	if n.plane != nil {
		faulty := 0.0
		if n.plane.Fault() != nil {
			faulty = 1
		}
		gauge("drover_disk_faulty", faulty)
		paused, drifting := 0.0, map[sharding.TypeName]int{}
		n.plane.View(func() {
			s := n.machine.State()
			if s.Paused() {
				paused = 1
			}
			for _, t := range s.Types() {
				drifting[t] = len(swap.DriftOf(s, t))
			}
		})
		for t, v := range drifting {
			gauge("drover_strategy_drifting_nodes", float64(v), string(t))
		}
		gauge("drover_rebalancing_paused", paused)
		if voters, err := n.plane.VoterIDs(); err == nil { // not known: no sample is better than a wrong one
			gauge("drover_raft_voters", float64(len(voters)))
		}
	}
	stats := n.transport.Stats()
	for class := transport.Control; class <= transport.LastClass; class++ {
		s := stats.Classes[class]
		count("drover_transport_frames_sent_total", s.FramesSent, class.String())
		count("drover_transport_frames_received_total", s.FramesReceived, class.String())
		count("drover_transport_frames_rejected_total", s.Rejected, class.String())
		count("drover_transport_frames_lost_total", s.FramesLost, class.String())
		count("drover_transport_bytes_sent_total", s.BytesSent, class.String())
		count("drover_transport_bytes_received_total", s.BytesReceived, class.String())
	}
	for reason, v := range stats.Refused {
		name := reason.String()
		if name == "" {
			name = strconv.Itoa(int(reason))
		}
		count("drover_transport_refused_total", v, name)
	}
}

// routing tells of all routers that have a name, and of all routees.
func (m *metrics) routing(count counter, gauge gauger) {
	for _, r := range m.n.hub.Routers() {
		if r.Name() == "" {
			continue
		}
		for _, s := range r.Stats() {
			node := strings.ToValidUTF8(string(s.Node), "\ufffd") // of another node: a label that is no UTF-8 panics
			count("drover_router_sent_total", s.Sent, r.Name(), node)
			if s.Depth >= 0 {
				gauge("drover_router_depth", float64(s.Depth), r.Name(), node)
				gauge("drover_router_report_age_seconds", s.Age.Seconds(), r.Name(), node)
			}
		}
	}
	for _, b := range m.n.hub.Mailboxes() {
		count("drover_routee_handled_total", b.Handled, b.Path)
		count("drover_routee_failed_total", b.Failed, b.Path)
		gauge("drover_routee_mailbox_depth", float64(b.Depth), b.Path)
	}
}

// strategy tells of the strategy that a type has at present.
func (m *metrics) strategy(ch chan<- prometheus.Metric, t sharding.TypeName, count counter) {
	s, ok := m.n.strategies.Strategist.Series(t)
	if !ok {
		return
	}
	for v, n := range s.Verdicts {
		count("drover_strategy_verdicts_total", n, string(t), s.Strategy, host.Verdict(v).String())
	}
	count("drover_strategy_fuel_total", s.Fuel, string(t), s.Strategy)
	buckets := map[float64]uint64{}
	for i, most := range strategist.TimeBuckets {
		buckets[most] = s.Buckets[i]
	}
	ch <- prometheus.MustNewConstHistogram(m.descs["drover_strategy_seconds"], s.Calls(), s.Seconds, buckets, string(t),
		s.Strategy)
}
