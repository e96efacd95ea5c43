package node

import (
	"context"
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/api/admin"
	"github.com/droverhq/drover/internal/api/metrics"
	"github.com/droverhq/drover/internal/cluster/membership"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/entity/listing"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/storage/backup/location"
	"github.com/droverhq/drover/internal/storage/backup/schedule"
	"github.com/droverhq/drover/sharding"
)

// openMembership creates the services that decide how this node joins and leaves, and who votes.
func (n *Node) openMembership(_ context.Context, s *startup) (err error) {
	n.calls = &rpc.Client{
		Self:          n.self,
		Transport:     n.transport,
		Local:         &n.mux,
		Leader:        n.data.Leader,
		LeaderTimeout: n.opts.leaderTimeout,
	}
	s.swap.data, s.swap.calls = n.data, n.calls
	n.membership, err = membership.Open(membership.Config{
		Self:           n.self,
		Server:         n.server,
		File:           n.cfg,
		FileLeaseTTL:   n.fileLeaseTTL,
		Now:            n.clock.Now,
		Types:          s.regions(),
		FastProbes:     n.opts.FastGossip,
		BootstrapDelay: n.opts.bootstrapDelay,
		FirstVersion:   n.opts.firstVersion,
		OnDuplicate:    func(e *membership.DuplicateClusterError) { n.life.Fail((*SecondClusterError)(e)) },
		Dir:            n.dir,
		Raft:           n.raft,
		Peers:          n.peers,
		Calls:          n.calls,
		Mux:            &n.mux,
		Transport:      n.transport,
		Session:        n.data,
		Regions:        n.data,
		Modules:        n.strategies,
		Life:           n.life,
		Logger:         n.log,
	})
	if err != nil {
		return err
	}
	s.add("bootstrap", n.membership.Close)
	return nil
}

// openBackups lets backups and restores reach the shards of this node.
func (n *Node) openBackups(_ context.Context, s *startup) error {
	owner := backup.NewOwner(n.data.Acquire)
	s.add("the reading of backups", func() error { owner.Close(); return nil })
	kinds := backup.Kinds{}
	for _, t := range n.cfg.Types {
		kinds[sharding.TypeName(t.Name)] = n.storedKind(t)
	}
	lease := backup.LeaseConfig{TTL: n.fileLeaseTTL, Heartbeat: n.cfg.Raft.HeartbeatTimeout}
	n.backups = backup.NewService(owner, kinds, n.data, n.raft, n.knownNodes, lease, s.prober, n.calls, &n.mux, n.log)
	recipients, err := backup.ParseRecipients(n.cfg.BackupRecipients)
	if err != nil {
		return fmt.Errorf("backup.recipients: %w", err)
	}
	for _, b := range config.BackupSchedules(n.cfg) {
		to, err := location.New(b.To, b.Endpoint)
		if err != nil && n.raft == nil { // it only stands in for the leader, and may lack the environment for S3
			n.log.Warn("this node cannot take scheduled backups", "to", b.To, "error", err)
			continue
		} else if err != nil {
			return fmt.Errorf("backup.to: %w", err)
		}
		next := &schedule.Schedule{
			To: to, Every: b.Every, Keep: b.Keep, Now: n.clock.Now, Take: n.backups.Scheduled, Raft: n.raft,
			Logger: n.log, ClockSettled: func() bool { return n.clock.Status().Settled }, Recipients: recipients,
			Fingerprints:     config.KeyFingerprints(n.cfg.BackupRecipients),
			AllowUnencrypted: n.cfg.BackupAllowUnencrypted,
		}
		for _, t := range b.Types {
			next.Types = append(next.Types, sharding.TypeName(t))
		}
		s.schedules = append(s.schedules, next)
	}
	s.schedules.Connect(n.calls, &n.mux)
	s.purges = schedule.NewPurgeLog(s.schedules, n.raft, n.calls, &n.mux)
	n.backups.Strategies, n.backups.ReadPurges = n.strategies, s.purges.Read
	if n.raft != nil && len(s.schedules) > 0 {
		s.schedule = s.schedules[0]
	}
	return nil
}

// openAdmin creates the backend of the HTTP API, and gives the metrics their sources.
func (n *Node) openAdmin(_ context.Context, s *startup) error {
	n.admin = admin.New(admin.Config{
		Self:         n.self,
		File:         n.cfg,
		Kinds:        n.kinds,
		Regions:      n.reloadedRegions,
		Previous:     s.previous,
		Accepted:     s.swap.Registered,
		ServiceFiles: n.deployer,
		Now:          n.clock.Now,
		Reloaded:     n.reloadedConfig,
		ClusterID:    n.dir.Cluster,
		Refusal: func() error {
			if refused := n.waits.Load(); refused != nil {
				return refused
			}
			return nil
		},
		Warnings:   n.warnings,
		Held:       n.data.Held,
		Waiting:    n.waitingShards,
		Loading:    n.loadingServices,
		Session:    n.data,
		ShardMap:   n.data,
		Entities:   n.data,
		Stores:     n.stores,
		Replicas:   n.copies,
		Raft:       n.raft,
		Server:     n.server,
		History:    &s.history,
		Peers:      n.peers,
		Membership: n.membership,
		Routing:    n.routing,
		Strategies: n.strategies,
		Deployer:   n.deployer,
		Backups:    n.backups,
		Cuts:       n.backups,
		Schedule:   s.schedule,
		Purges:     s.purges,
		Drops:      n.drops,
		Watches:    s.watches,
		Lists:      listing.New(n.data, n.raft, n.calls, &n.mux),
		Metrics:    n.metrics.Gatherer(),
		Calls:      n.calls,
		Mux:        &n.mux,
		Life:       n.life,
		Logger:     n.log,

		Projections:   n.data,
		ServiceErrors: n.serviceErrors,

		PeerWarnings: n.peerWarnings,
		RemovedTypes: n.backups.Warnings,
		UnknownTypes: n.unknownTypes,

		Empty:           s.empty,
		ReplacementFile: n.dir.Path("JOINING"),
	})
	n.metrics.SetSources(metrics.Sources{
		Self:       n.self,
		Configured: n.cfg.Types,
		Types:      n.admin.Types,
		Admin:      n.admin,
		Data:       n.data,
		Log:        n.logs,
		Stores:     n.stores,
		Replicas:   n.copies,
		Batchers:   n.batchers,
		Proxies:    n.proxies,
		Pollers:    n.pollers,
		Strategist: n.strategies.Strategist,
		Records:    n.records,
		Hub:        n.routing.Hub,
		Peers:      n.peers,
		Monitor:    n.membership.Monitor,
		Upgrader:   n.membership.Upgrader,
		Raft:       n.raft,
		Spans:      n.exporter,
		Transport:  n.transport,
		Reloader:   n.reloader,
		ClockSkew:  n.clock.Skew,

		Certificates: n.certificates.list,
		AuditDropped: s.auditLog.Dropped,
		CAs:          n.trustedCAs,
		GossipKeys:   n.secrets.KeyFingerprints,
	})
	return nil
}

// warnings returns the warnings of /readyz that do not concern storage.
func (n *Node) warnings() []string {
	all := slices.Concat(n.reloader.Warnings(), n.certificates.warnings(), n.peerWarnings(), n.proxyWarnings(),
		n.loadWarnings(), n.drops.Returned())
	fault := n.clock.Status().Fault()
	if fault != "" && !n.peers.Conditions(n.self).Has(protocol.FaultClock) { // a condition has its own warning
		all = append(all, "this node's clock is skewed: "+fault)
	}
	for _, s := range n.data.ProjectionStatus() {
		if w := s.Warning(); w != "" {
			all = append(all, w)
		}
	}
	for _, t := range n.cfg.Types {
		if w := n.data.RefusedSendsWarning(sharding.TypeName(t.Name)); w != "" {
			all = append(all, w)
		}
	}
	return all
}

// peerWarnings names the keys and certificates that keep this node from talking to others.
func (n *Node) peerWarnings() []string {
	all := slices.Concat(n.gossip.Warnings(), n.transport.Warnings(), n.membership.Joiner.Warnings())
	slices.Sort(all)
	return slices.Compact(all)
}
