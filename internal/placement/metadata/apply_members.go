package metadata

import (
	"cmp"
	"slices"
	"sort"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

func (s *State) applyCreateCluster(c *protocol.CreateCluster) Result {
	switch {
	case s.created:
		return refuse(CodeConflict, "the cluster exists already, with id %s", s.clusterID)
	case c.ClusterID.IsZero():
		return refuse(CodeRefused, "a cluster needs an id")
	case checkSettings(c.Settings) != "":
		return refuse(CodeRefused, "%s", checkSettings(c.Settings))
	}
	s.created = true
	s.clusterID, s.label, s.settings, s.baseEpoch = c.ClusterID, c.Label, c.Settings, c.BaseEpoch
	s.version = max(s.version, c.Version)
	s.mapChanged()
	return Result{}
}

func (s *State) applyPutServer(p protocol.PutServer) Result {
	i := sort.Search(len(s.servers), func(i int) bool { return string(s.servers[i].Server[:]) >= string(p.Server[:]) })
	if i < len(s.servers) && s.servers[i].Server == p.Server {
		s.servers[i] = p
	} else {
		s.servers = slices.Insert(s.servers, i, p)
	}
	return Result{}
}

// applyRegister enters a member. A region whose number of shards is not the type's, or
// of a type that there is no room for, is left out; the coordinator tells its node so.
func (s *State) applyRegister(r *protocol.RegisterNode) Result {
	if r.Member.Node == "" || r.Member.Incarnation.IsZero() {
		return refuse(CodeRefused, "a member needs a name and an incarnation")
	}
	if why := s.checkVersion(&r.Info); why != "" && s.version > protocol.OldestVersion {
		return refuse(CodeRefused, "%s", why)
	}
	if bad := s.CheckStore(r.Member, &r.Info, r.Count); bad != nil {
		return refuse(CodeRefused, "%s", bad.Detail)
	}
	if s.superseded(r.Member) {
		return refuse(CodeRefused, "%s was superseded by a later process of its node", r.Member)
	}
	var regions []protocol.RegionInfo
	for _, g := range s.withoutWrongDatabase(r.Regions) {
		if slices.ContainsFunc(regions, func(o protocol.RegionInfo) bool { return o.Type == g.Type }) {
			continue
		}
		t := s.Type(g.Type)
		if t == nil {
			if s.checkTypeLimits(&g) != "" {
				continue
			}
			if isNamed(&g) {
				t = newType(g.Type, firstNumbers, s.index)
				t.enableNames()
			} else {
				t = newType(g.Type, g.NumShards, s.index)
			}
			t.cluster, t.separator = s, g.KeySeparator
			if g.Workers != nil {
				t.workers = &workerState{}
			}
			i := sort.Search(len(s.types), func(i int) bool { return s.types[i].name >= g.Type })
			s.types = slices.Insert(s.types, i, t)
		}
		if !t.accepts(&g) || t.checkPersistence(&g, r.Member) != "" {
			continue
		}
		t.adoptPersistence(&g)
		if t.mayAdopt(&g) {
			t.adoptSplits(&g)
		}
		if g.Hosts {
			t.eager, t.expect = g.Place == "eager", g.Expect
		}
		t.adoptWorkerSettings(&g)
		regions = append(regions, g)
	}
	slices.SortFunc(regions, func(a, b protocol.RegionInfo) int { return cmp.Compare(a.Type, b.Type) })
	n := s.slotFor(r.Member)
	old := s.slots[n].reg
	reg := &Registration{index: s.index, changed: s.index, Info: r.Info, regions: regions}
	reg.Draining = slices.Contains(s.drained, r.Member.Node)
	if old != nil {
		reg.index, reg.Draining, reg.Ends, reg.drainingTypes = old.index, old.Draining, old.Ends, old.drainingTypes
		reg.Conditions = old.Conditions
	}
	s.setRegistration(n, reg)
	if at := s.numbers[r.Info.Store]; at != 0 {
		s.stores[at-1].Node = r.Member.Node
	}
	// A node exits if one of its regions is refused, so the rest of its file must change no setting either.
	adopts := len(regions) == len(r.Regions) || s.version < protocol.VersionOfWorkerSettings
	if adopts {
		s.adoptRules(n)
	}
	s.followRegistration(n)
	if adopts {
		s.adoptMinimums(reg)
	}
	if s.Newest(r.Member.Node) == n {
		s.trackUsage(r.Member.Node, r.Regions)
	}
	if old == nil {
		s.renumberJoins(r.Info.Store)
		s.resumeRemovals(r.Member.Node)
	}
	if old != nil {
		// Types it no longer hosts: it says itself that it does not serve them.
		for _, t := range s.types {
			if old.Hosts(t.name) && !reg.Hosts(t.name) {
				t.unassignOwned(n, protocol.CauseStopped)
			}
		}
	}
	s.mapChanged()
	return Result{Members: true}
}

// superseded reports whether a later process of the node has said that this one is dead: it owns nothing again.
func (s *State) superseded(m sharding.Member) bool {
	return slices.ContainsFunc(s.gone, func(g departed) bool { return g.Member == m && g.Superseded })
}

func (s *State) applyDeregister(d *protocol.Deregister) Result {
	n, reg := s.Registered(d.Member)
	if reg == nil {
		return refuse(CodeUnknownNode, "%s is not registered", d.Member)
	}
	if d.Count != nil {
		s.recordStoreCount(d.Member, *d.Count)
	}
	for _, t := range s.types {
		if len(d.Types) == 0 || slices.Contains(d.Types, t.name) {
			t.unassignOwned(n, d.Cause)
		}
	}
	if len(d.Types) == 0 {
		s.rememberLabels(n)
		s.setRegistration(n, nil)
		s.expireRemovals(d)
		for _, t := range s.types {
			if older := s.Newest(d.Member.Node); older != 0 { // its labels count again
				t.followLabels(older)
			}
		}
		s.gone = append(s.gone, departed{d.Member, s.index, d.Cause == protocol.CauseSuperseded})
		if len(s.gone) > maxGone {
			s.goneFrom = max(s.goneFrom, s.gone[0].Index)
			s.gone = slices.Delete(s.gone, 0, 1)
		}
	} else {
		c := *reg
		c.changed = s.index
		c.regions = slices.DeleteFunc(slices.Clone(c.regions),
			func(g protocol.RegionInfo) bool { return slices.Contains(d.Types, g.Type) })
		s.setRegistration(n, &c)
	}
	s.mapChanged()
	return Result{Members: true}
}

// unassignOwned takes every shard of a type from a member that serves it no more, and takes the member off as a target.
func (t *Type) unassignOwned(n uint32, cause protocol.Cause) {
	t.stopCopying(n, "is gone")
	for _, i := range union(t.currentIndex().bySlot[n]) {
		if t.target[i] == n {
			t.target[i] = 0
			t.touch(i)
		}
		if t.owner[i] == n {
			t.unassign(i, cause)
			t.source[i] = 0
			delete(t.handovers, i)
		}
	}
}

// unassign leaves a shard without an owner, unless a worker prepares it. Its epoch stays: the next grant is above it.
func (t *Type) unassign(i uint32, cause protocol.Cause) {
	if target := t.preparedTarget(i); target != 0 {
		t.grant(i, target)
		return
	}
	t.state[i], t.source[i], t.owner[i], t.target[i] = protocol.Unassigned, t.owner[i], 0, 0
	delete(t.fenced, i)
	t.recordDecision(i, protocol.Decision{Cause: cause}, "")
	t.touch(i)
}

func (s *State) applySetDrain(d *protocol.SetDrain) Result {
	n, reg := s.Registered(d.Member)
	if reg == nil {
		return refuse(CodeUnknownNode, "%s is not registered", d.Member)
	}
	ends := d.On && (d.Ends || reg.Ends)
	if reg.Draining == d.On && reg.Ends == ends {
		s.rememberDrain(d)
		if d.Persist { // the member's record shows it
			c := *reg
			c.changed = s.index
			s.setRegistration(n, &c)
			s.mapChanged()
		}
		return Result{}
	}
	rechecks := s.version >= protocol.VersionOfTypeDrains
	if rechecks && d.On && !ends { // another drain may have been applied since the request
		if r := s.CheckDrain(n); r.Code != "" {
			return r
		}
	}
	s.rememberDrain(d)
	c := *reg
	c.Draining, c.Ends, c.changed = d.On, ends, s.index
	s.setRegistration(n, &c)
	for _, t := range s.types {
		if ends {
			t.stopCopying(n, "ends")
		} else if d.On {
			t.stopCopying(n, "drains")
		} else if rechecks {
			t.countHosts()
			t.adoptDefaults()
		}
	}
	s.mapChanged()
	return Result{Members: true}
}

// Eligible reports whether a member may be given a shard or a standby of the type.
func (t *Type) Eligible(m sharding.Member) bool { return t.Node(t.cluster.lookup[m]).Eligible() }

// applySettleTTL lowers the longest TTL once longer leases have expired, unless one was granted since it was proposed.
func (s *State) applySettleTTL(c *protocol.SettleTTL) Result {
	if c.Was != s.longestTTL {
		return refuse(CodeConflict, "the longest lease TTL is %d ms, expected was %d", s.longestTTL, c.Was)
	}
	s.longestTTL = c.Longest
	return Result{}
}

func (s *State) applySetLeaseVoters(e *protocol.SetLeaseVoters) Result {
	s.leaseVoters = protocol.LeaseVoters{Version: s.index, Members: slices.Clone(e.Members)}
	s.mapChanged()
	return Result{}
}
