package node

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/base/buildinfo"
	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/cluster/peers"
	"github.com/droverhq/drover/internal/net/reach"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/sharding"
)

// identity is who this node is, and which cluster it belongs to. Its data_dir keeps both.
type identity struct {
	self     sharding.Member // this process
	server   sharding.Incarnation
	isServer bool // has the coordinator role
	dir      *datadir.Dir
}

// openDataDir finds out who this node is.
func (n *Node) openDataDir(_ context.Context, s *startup) (err error) {
	silent := time.AfterFunc(datadir.Patience, func() {
		n.log.Warn("data_dir does not answer: the start waits for its disk", "data_dir", n.cfg.DataDir)
	})
	n.dir, err = n.lockDataDir()
	silent.Stop()
	if err != nil {
		return err
	}
	s.add("data_dir", n.dir.Close)
	n.dir.Watch(datadir.CheckEvery, n.life.Fail)
	if fs := n.dir.Network(); fs != "" {
		n.log.Warn("data_dir is on a network file system, which can silently lose its lock: use a local disk",
			"data_dir", n.cfg.DataDir, "file_system", fs, "effect", "two processes may write one raft log")
	}
	n.self = sharding.Member{Node: sharding.NodeID(n.cfg.Name), Incarnation: n.dir.Incarnation()}
	n.server = n.dir.Identity().Server
	n.isServer = slices.Contains(n.cfg.Roles, transport.CoordinatorRole)
	n.log = n.log.With("node", n.cfg.Name)
	if n.isServer && n.dir.Renewed() && !n.dir.Cluster().IsZero() {
		n.log.Warn("data_dir has a node identity but no raft log: the node joins as a new raft server, and the "+
			"leader removes the old one. If it was the only coordinator, the cluster's map is lost: keep this "+
			"data_dir, and make a new cluster as docs/operations/recovery.md says, which preserves the entities' "+
			"state",
			"log", n.dir.Path(datadir.RaftDir), "server", n.server)
	}
	n.peers = peers.New(n.self)
	return nil
}

// refuseCopy keeps a copy of a data_dir out of the cluster that it was taken from.
func (n *Node) refuseCopy(ctx context.Context, _ *startup) error {
	if n.dir.PredatesSettings() && n.gossipMoved(ctx) {
		if err := n.dir.RecordMove(); err != nil {
			return err
		}
	}
	now := datadir.Settings{Cluster: n.cfg.Cluster, Join: n.cfg.Gossip.Join, Address: n.transport.Advertised()}
	// An interrupted check would record the new address, and so hide the original from the next start.
	runsAt := func(address string) bool { return n.transport.HasDuplicateAt(context.WithoutCancel(ctx), address) }
	if err := n.dir.DetectCopy(now, runsAt); err != nil {
		return err
	}
	return n.dir.RecordSettings(now)
}

// gossipMoved reports whether the gossip address is known to differ from that of the last run. It leaves a bad
// address to openGossip.
func (n *Node) gossipMoved(ctx context.Context) bool {
	was := gossip.LastAddress(n.dir.Path(gossipSnapshot), n.self.Node)
	at, err := n.listener(ctx, "gossip.bind", n.cfg.Gossip.Bind, n.cfg.Gossip.Advertise)
	if was == "" || err != nil {
		return false
	}
	now, err := reach.Listen(ctx, cmp.Or(n.opts.resolver, reach.Default), reach.WithPort(at.told, at.bind))
	return err == nil && now != was
}

// confirmCluster ends the node if a peer's name for the cluster shows that data_dir is a copy.
func (n *Node) confirmCluster(name string) error {
	err := n.dir.ConfirmCluster(name)
	if err != nil {
		n.life.Fail(err)
	}
	return err
}

// version is the release that this node tells the others.
func (n *Node) version() string { return cmp.Or(n.opts.version, buildinfo.Version()) }
