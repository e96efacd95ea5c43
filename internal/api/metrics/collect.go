package metrics

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/api/admin"
	"github.com/droverhq/drover/internal/base/logging"
	"github.com/droverhq/drover/internal/base/reload"
	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/internal/base/tracing/otlp"
	"github.com/droverhq/drover/internal/cluster/control"
	"github.com/droverhq/drover/internal/cluster/membership"
	"github.com/droverhq/drover/internal/cluster/peers"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/entity/dataplane"
	"github.com/droverhq/drover/internal/entity/loadpoll"
	"github.com/droverhq/drover/internal/net/pki"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/internal/proxy"
	"github.com/droverhq/drover/internal/service/batcher"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/replica"
	"github.com/droverhq/drover/internal/strategy/records"
	"github.com/droverhq/drover/internal/strategy/runner"
	"github.com/droverhq/drover/internal/strategy/swap"
	"github.com/droverhq/drover/router"
	"github.com/droverhq/drover/sharding"
)

// Sources are the components that metrics are read from.
type Sources struct {
	Self       sharding.Member
	Configured []config.Type              // the types of this node's file
	Types      func() []sharding.TypeName // those and the cluster's
	Admin      *admin.Backend             // computes what commands report too
	Data       *dataplane.Plane
	Log        *logging.Queue
	Stores     map[string]journal.Store    // by persistence
	Replicas   *replica.Store              // nil if no type uses the embedded storage engine
	Batchers   map[string]*batcher.Batcher // by type
	Proxies    map[string]*proxy.Proxy     // by type
	Pollers    []*loadpoll.Poller
	Strategist *runner.Strategist
	Records    *records.Ring
	Spans      *otlp.Exporter // nil without telemetry.endpoint

	// AuditDropped counts the audit records that were not written.
	AuditDropped func() uint64

	Hub       *router.Hub
	Peers     *peers.Peers
	Monitor   *membership.Monitor
	Upgrader  *membership.Upgrader
	Raft      *control.Server // nil without the coordinator role
	Transport interface{ Stats() transport.Stats }
	Reloader  *reload.Watcher
	ClockSkew func() time.Duration

	Certificates func() []pki.Validity
	CAs          func() []pki.CA // those in tls.ca
	GossipKeys   func() []string // their fingerprints; the first key encrypts
}

// scrape is one collection of all metrics.
type scrape struct {
	*Sources
	descs map[string]*prometheus.Desc
	ch    chan<- prometheus.Metric
}

func (s scrape) count(name string, v uint64, labels ...string) {
	s.ch <- prometheus.MustNewConstMetric(s.descs[name], prometheus.CounterValue, float64(v), labels...)
}

func (s scrape) gauge(name string, v float64, labels ...string) {
	s.ch <- prometheus.MustNewConstMetric(s.descs[name], prometheus.GaugeValue, v, labels...)
}

// flag reports a gauge that is 0 or 1.
func (s scrape) flag(name string, on bool, labels ...string) {
	v := 0.0
	if on {
		v = 1
	}
	s.gauge(name, v, labels...)
}

func (s scrape) dataPlane() {
	c := s.Data.Counters()
	for r := range c.Dropped {
		if reason := session.DropReason(r).String(); reason != "unknown" {
			s.count("drover_directives_dropped_total", c.Dropped[r].Load(), reason)
		}
	}
	messages, bytes := s.Data.Budget().Used()
	s.gauge("drover_waiting_messages", float64(messages))
	s.gauge("drover_waiting_bytes", float64(bytes))
	s.count("drover_waiting_refused_total", s.Data.Budget().Refused())
	s.count("drover_entities_evicted_total", s.Data.Evicted())
	s.gauge("drover_memory_limit_bytes", float64(sys.Limit()))
	s.count("drover_dead_letters_total", c.DeadLetters.Load())
	s.count("drover_entity_panics_total", c.Panics.Load())
	s.count("drover_bad_frames_total", c.BadFrames.Load())
	s.count("drover_sender_claims_dropped_total", c.Claims.Load())
	s.count("drover_asks_total", c.Asks.Load())
	s.count("drover_asks_withdrawn_total", s.Data.Withdrawn())
	s.count("drover_tells_total", c.Tells.Load())
	spans := s.Spans.Counts()
	s.count("drover_log_lines_dropped_total", s.Log.Dropped())
	s.count("drover_audit_records_dropped_total", s.AuditDropped())
	s.projections()
	s.flag("drover_held", s.Data.Held())
	s.gauge("drover_erasure_pending_seconds", s.Admin.ErasureAge().Seconds())
	s.count("drover_spans_exported_total", spans.Exported)
	s.count("drover_spans_dropped_total", spans.QueueFull, "queue_full")
	s.count("drover_spans_dropped_total", spans.ExportFailed, "export_failed")
	s.count("drover_send_errors_total", c.SendErrors.Load())
	s.count("drover_shards_suspended_total", c.Suspended.Load())
	for _, t := range s.Types() {
		shards, entities := s.Data.Size(t)
		s.gauge("drover_entities", float64(entities), string(t))
		s.gauge("drover_shards", float64(shards), string(t))
		stuck, _ := s.Data.StuckWork(t)
		s.gauge("drover_stuck_work", float64(stuck), string(t))
		s.count("drover_sends_refused_total", s.Data.RefusedSends(t), string(t))
		s.latencies(t)
	}
}

func (s scrape) storage(health replica.Health) {
	for where, store := range s.Stores {
		diagnosed := where == protocol.PersistEmbedded && health.Fault != ""
		s.flag("drover_store_faulty", diagnosed || store.Refuses() != nil, where)
	}
	if s.Replicas == nil {
		return
	}
	stats := s.Replicas.DiskStats()
	s.gauge("drover_store_disk_bytes", float64(stats.DiskBytes))
	s.gauge("drover_store_compaction_debt_bytes", float64(stats.CompactionDebt))
	s.count("drover_store_cache_hits_total", stats.CacheHits)
	s.count("drover_store_cache_misses_total", stats.CacheMisses)
	s.ch <- prometheus.MustNewConstMetric(s.descs["drover_store_stalled_seconds_total"], prometheus.CounterValue,
		stats.Stalled.Seconds())
}

func (s scrape) replication(health replica.Health) {
	if s.Replicas == nil {
		return
	}
	var left int64
	for _, p := range s.Replicas.Joins() {
		left += p.Total - p.Bytes
	}
	s.count("drover_migration_bytes_total", uint64(s.Replicas.Sent()))
	s.gauge("drover_migration_bytes_left", float64(left))
	s.gauge("drover_replicas_recovering", float64(health.Recovering))
	s.gauge("drover_replicas_corrupt", float64(len(health.Corrupt)))
	s.gauge("drover_stores_corrupt", float64(len(health.Quarantined)))
	s.gauge("drover_stores_diverged", float64(len(health.Diverged)))
	s.count("drover_corruptions_total", health.Scrub.Found)
	s.gauge("drover_scrub_finished_timestamp_seconds", float64(max(health.Scrub.Finished.Unix(), 0)))
	blocked := map[sharding.TypeName]float64{}
	for _, p := range health.Blocked {
		blocked[p.Type]++
	}
	owned := s.Admin.OwnedShards(context.Background())
	for _, t := range s.Configured {
		counts := owned[sharding.TypeName(t.Name)]
		s.gauge("drover_migrations", float64(counts.Joining), t.Name)
		s.gauge("drover_shards_without_standby", float64(counts.WithoutStandby), t.Name)
		s.gauge("drover_shards_under_replicated", float64(counts.UnderReplicated), t.Name)
		s.gauge("drover_shards_blocked", blocked[sharding.TypeName(t.Name)], t.Name)
	}
}

func (s scrape) strategies() {
	for _, t := range s.Types() {
		calls, failures := s.Strategist.Totals(t)
		s.count("drover_strategy_calls_total", calls, string(t))
		s.count("drover_strategy_failures_total", failures, string(t))
		s.activeStrategy(t)
		calls, failures, differed := s.Strategist.ShadowTotals(t)
		s.count("drover_shadow_calls_total", calls, string(t))
		s.count("drover_shadow_failures_total", failures, string(t))
		s.count("drover_shadow_differed_total", differed, string(t))
	}
	stats := s.Records.Stats()
	s.count("drover_records_written_total", stats.Written)
	s.count("drover_records_lost_total", stats.Dropped, "queue_full")
	s.count("drover_records_lost_total", stats.Failed, "write_failed")
	s.gauge("drover_records_bytes", float64(stats.Bytes))
}

func (s scrape) activeStrategy(t sharding.TypeName) {
	series, ok := s.Strategist.Series(t)
	if !ok {
		return
	}
	for v, n := range series.Verdicts {
		s.count("drover_strategy_verdicts_total", n, string(t), series.Strategy, host.Verdict(v).String())
	}
	s.count("drover_strategy_fuel_total", series.Fuel, string(t), series.Strategy)
	buckets := map[float64]uint64{}
	for i, most := range runner.TimeBuckets {
		buckets[most] = series.Buckets[i]
	}
	s.ch <- prometheus.MustNewConstHistogram(s.descs["drover_strategy_seconds"], series.Calls(), series.Seconds,
		buckets, string(t), series.Strategy)
}

// routing reports the routers that have a name, and all routees.
func (s scrape) routing() {
	for _, r := range s.Hub.Routers() {
		if r.Name() == "" {
			continue
		}
		for _, st := range r.Stats() {
			node := strings.ToValidUTF8(string(st.Node), "\ufffd") // a label that is not UTF-8 panics
			s.count("drover_router_sent_total", st.Sent, r.Name(), node)
			if st.Depth >= 0 {
				s.gauge("drover_router_depth", float64(st.Depth), r.Name(), node)
				s.gauge("drover_router_report_age_seconds", st.Age.Seconds(), r.Name(), node)
			}
		}
	}
	for _, b := range s.Hub.Mailboxes() {
		s.count("drover_routee_handled_total", b.Handled, b.Path)
		s.count("drover_routee_failed_total", b.Failed, b.Path)
		s.gauge("drover_routee_mailbox_depth", float64(b.Depth), b.Path)
	}
}

func (s scrape) cluster() {
	states := map[string]int{"joining": 0, "up": 0, "failed": 0, "left": 0, "draining": 0}
	stateOf := admin.MemberStates(s.Self, s.Peers.Registered())
	for _, m := range s.Peers.Members() {
		states[stateOf(m).String()]++
	}
	for state, v := range states {
		s.gauge("drover_members", float64(v), state)
	}
	s.conditions()
	_, term := s.Data.Leader()
	_, rev := s.Data.Registered()
	leads := s.Raft.Leads()
	s.flag("drover_leader", leads)
	s.flag("drover_has_leader", s.Data.Authority().Leads(s.Data.Now()))
	s.flag("drover_fast_failover", s.Data.FastFailover() > 0)
	s.flag("drover_ready", s.Admin.Ready().Ready)
	s.gauge("drover_versions", float64(len(s.Monitor.Releases())))
	s.gauge("drover_term", float64(term))
	s.gauge("drover_map_index", float64(rev.Index))
	s.gauge("drover_active_version", float64(s.Data.Authority().Active))
	if leads {
		s.gauge("drover_members_behind", float64(s.Upgrader.Blockers()))
	}
}

// conditions reports this node's clock and the unhealthy members. Without a leader, this node would not learn that they
// have recovered.
func (s scrape) conditions() {
	s.gauge("drover_clock_skew_seconds", s.ClockSkew().Seconds())
	if !s.Data.Authority().Leads(s.Data.Now()) {
		return
	}
	for _, m := range s.Peers.Members() {
		for _, c := range s.Peers.LastConditions(m) {
			s.gauge("drover_member_unhealthy", 1, string(m.Name), string(c.Fault), string(c.Type))
		}
	}
}

// placement reports the types and shards that have no node.
func (s scrape) placement() {
	types, hasMap := s.Types(), len(s.Peers.Registered()) > 0
	for _, t := range s.Admin.TypesHealth(types) {
		s.gauge("drover_shards_waiting", float64(t.Waiting), string(t.Type))
		if hasMap && !s.Data.IsWorkerType(t.Type) {
			s.gauge("drover_type_hosts", float64(t.Hosts), string(t.Type))
		}
	}
	if !s.Raft.Leads() {
		return
	}
	s.rules(types)
	s.gauge("drover_settings_differing", float64(len(s.Admin.Differences(context.Background()))))
	unallocated, found := make([]int, len(types)), make([][]finding.Finding, len(types))
	policies := make([]protocol.FindingPolicy, len(types))
	var term uint64
	s.Raft.View(func() {
		term = s.Raft.Machine.Term()
		for i, t := range types {
			unallocated[i], found[i] = s.Raft.Machine.Unallocated(t), s.Raft.Machine.Findings(t)
			policies[i] = s.Raft.Machine.State().FindingPolicy(t)
		}
	})
	for i, t := range types {
		s.gauge("drover_shards_unallocated", float64(unallocated[i]), string(t))
		found[i] = append(found[i], s.Strategist.NearLimit(t, policies[i])...)
		for _, name := range finding.OfRunningStrategies() {
			has := slices.ContainsFunc(found[i], func(f finding.Finding) bool { return f.Name == name })
			s.flag("drover_strategy_finding", has, string(t), string(name))
		}
		s.goal(t, term)
	}
}

func (s scrape) goal(t sharding.TypeName, term uint64) {
	g, age := s.Strategist.Goal(t, term)
	if g == nil {
		return
	}
	s.gauge("drover_strategy_goal_age_seconds", age.Seconds(), string(t))
	s.flag("drover_strategy_goal_failing", g.Error != "", string(t))
	if g.Error == "" {
		s.gauge("drover_strategy_goal_distance_ratio", g.Distance, string(t))
		s.gauge("drover_strategy_goal_violations", float64(len(g.Violations)), string(t))
	}
}

func (s scrape) raft() {
	if s.Raft == nil {
		return
	}
	s.flag("drover_disk_faulty", s.Raft.Fault() != nil)
	paused, drifting := false, map[sharding.TypeName]int{}
	removed := map[sharding.TypeName]bool{}
	s.Raft.ViewState(func(state *metadata.State) {
		paused = state.Paused()
		for _, t := range state.Types() {
			drifting[t] = len(swap.DriftOf(state, t))
			usage := state.Usage(t, nil)
			removed[t] = usage.Tracked && usage.Unused()
		}
	})
	for t, v := range drifting {
		s.gauge("drover_strategy_drifting_nodes", float64(v), string(t))
		s.flag("drover_type_removed", removed[t], string(t))
	}
	s.flag("drover_rebalancing_paused", paused)
	s.backups()
	if voters, err := s.Raft.VoterIDs(); err == nil { // no sample is better than a wrong one
		s.gauge("drover_raft_voters", float64(len(voters)))
		for _, v := range s.Admin.SinglePoints(voters) {
			s.gauge("drover_single_points_of_failure", float64(v.Count()), string(v.Type))
		}
	}
}

func (s scrape) backups() {
	status := s.Admin.BackupStatus(context.Background())
	if status.Every == 0 {
		return
	}
	s.gauge("drover_backup_interval_seconds", status.Every.Seconds())
	s.gauge("drover_backup_success_timestamp_seconds", float64(status.Success.Ended/1000))
	s.gauge("drover_backup_bytes", float64(status.Success.Bytes))
	s.flag("drover_backup_failing", status.Failed > 0)
	s.flag("drover_backup_warning", status.Warnings > 0)
	s.gauge("drover_backup_omitted_types", float64(status.Omitted))
}

func (s scrape) certificates() {
	for _, ca := range s.CAs() {
		s.flag("drover_tls_ca_in_use", ca.InUse, ca.Fingerprint, ca.Subject)
	}
	for _, c := range s.Certificates() {
		s.gauge("drover_certificate_start_timestamp_seconds", float64(c.NotBefore.Unix()), c.Name)
		s.gauge("drover_certificate_expiry_timestamp_seconds", float64(c.NotAfter.Unix()), c.Name)
	}
}

func (s scrape) transport() {
	stats := s.Transport.Stats()
	for class := transport.Control; class <= transport.LastClass; class++ {
		c := stats.Classes[class]
		s.count("drover_transport_frames_sent_total", c.FramesSent, class.String())
		s.count("drover_transport_frames_received_total", c.FramesReceived, class.String())
		s.count("drover_transport_frames_rejected_total", c.Rejected, class.String())
		s.count("drover_transport_frames_lost_total", c.FramesLost, class.String())
		s.count("drover_transport_bytes_sent_total", c.BytesSent, class.String())
		s.count("drover_transport_bytes_received_total", c.BytesReceived, class.String())
	}
	for reason, v := range stats.Refused {
		s.count("drover_transport_refused_total", v, cmp.Or(reason.String(), strconv.Itoa(int(reason))))
	}
}

func (s scrape) gossipKeys() {
	for i, fingerprint := range s.GossipKeys() {
		s.flag("drover_gossip_key_primary", i == 0, fingerprint)
	}
}

func (s scrape) reloads() {
	for _, status := range s.Reloader.Statuses() {
		s.flag("drover_reload_failing", status.Err != nil, status.Name)
	}
}
