package plan

import (
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/simulator/model"
)

// minZones is how many zones it takes to keep a quorum through the loss of any one.
const minZones = 3

// sizing searches for the fewest hosts, spread evenly over the present zones, that survive the loss of any zone.
type sizing struct {
	base     *simulation
	from     State
	zones    []string
	hosts    map[string][]*model.Node // by zone
	nodeRate float64
}

// fewestNodes starts from the simulated state. Without a nodeRate, a node may get what the busiest has today, or
// leastNodeRate if that is more.
func (s *simulation) fewestNodes(nodeRate float64) (*spec.PlanSizingView, error) {
	z := sizing{base: s, hosts: map[string][]*model.Node{}, nodeRate: nodeRate}
	if nodeRate == 0 {
		z.nodeRate = s.leastNodeRate()
	}
	var weight, total, hottest float64
	for _, n := range s.Hosts() {
		z.hosts[n.Info.Zone], weight = append(z.hosts[n.Info.Zone], n), max(weight, n.Weight())
		if nodeRate == 0 {
			z.nodeRate = max(z.nodeRate, math.Ceil(n.Reported.Rate/n.Weight()))
		}
	}
	for t, r := range s.Shards {
		rate := t.Shard(r.Shard).Rate()
		total, hottest = total+rate, max(hottest, rate)
	}
	z.zones = slices.Sorted(maps.Keys(z.hosts))
	v := &spec.PlanSizingView{NodeRate: z.nodeRate}
	limit, running := z.nodeRate*weight, model.ZonesOf(filter(s.Nodes, (*model.Node).IsUp))
	switch {
	case running < minZones || len(z.zones) < 2:
		v.Reason = "it takes nodes in three zones to survive the loss of one: plan with --add 1,zone=NAME"
		return v, nil
	case limit > 0 && hottest > limit:
		v.Reason = fmt.Sprintf("one shard alone would get %.0f messages/s: plan with --reshard", hottest)
		return v, nil
	}
	var err error
	if z.from, err = s.capture(); err != nil {
		return nil, err
	}
	z.from.Leader.Config.CopyBudget = 0 // it only delays the result
	least := len(z.zones)
	v.Reason = "each zone needs a node"
	for limit > 0 && least < spec.MaxPlanNodes && float64(least-z.share(least, 0))*limit < total {
		least++
		v.Reason = fmt.Sprintf("fewer cannot handle %.0f messages/s without their largest zone", total)
	}
	err = z.search(v, least, min(4*max(least, len(s.Hosts())), spec.MaxPlanNodes))
	for k := 0; v.Nodes > 0 && k < len(z.zones); k++ {
		v.Zones = append(v.Zones, spec.PlanZoneView{Zone: z.zones[k], Nodes: z.share(v.Nodes, k)})
	}
	return v, err
}

// share returns how many of some nodes are in the zone with index k. The first zone is the largest.
func (z *sizing) share(nodes, k int) int { return (nodes + len(z.zones) - 1 - k) / len(z.zones) }

// search takes growing steps until a size suffices, and then bisects. It assumes that more nodes never do worse.
func (z *sizing) search(v *spec.PlanSizingView, least, most int) error {
	for step := 0; least <= most; step = 2*step + 1 {
		nodes := min(least+step, most)
		if v.Nodes > 0 {
			nodes = (least + most) / 2
		}
		obstacle, err := z.try(nodes)
		switch {
		case err != nil:
			return err
		case obstacle == "":
			v.Nodes, most = nodes, nodes-1
		default:
			v.Reason, least = fmt.Sprintf("with %d nodes%s", nodes, obstacle), nodes+1
		}
	}
	return nil
}

// try resizes the cluster, and loses each zone in turn. It returns the first obstacle as the end of a sentence, or "".
func (z *sizing) try(nodes int) (obstacle string, err error) {
	var resize spec.PlanRequest
	for k, zone := range z.zones {
		hosts, want := z.hosts[zone], z.share(nodes, k)
		if want > len(hosts) {
			resize.Add = append(resize.Add, spec.PlanAddition{Count: want - len(hosts), Like: hosts[0].Member.Node})
		}
		resize.Drain = append(resize.Drain, namesOf(hosts[min(want, len(hosts)):])...)
	}
	if err := z.from.CheckSize(z.from.growth(&resize)); err != nil {
		return "", err
	}
	resized, obstacle, err := z.simulate(z.from, &resize)
	if obstacle != "" || err != nil {
		return ", " + obstacle, err
	}
	from, err := resized.capture()
	if err != nil {
		return "", err
	}
	for _, zone := range z.zones {
		inZone := filter(resized.Nodes, func(n *model.Node) bool { return n.IsUp() && n.Info.Zone == zone })
		_, obstacle, err := z.simulate(from, &spec.PlanRequest{Lose: namesOf(inZone)})
		if obstacle != "" || err != nil {
			return fmt.Sprintf(" and zone %q lost, %s", zone, obstacle), err
		}
	}
	return "", nil
}

// simulate returns the first unsafe finding after recovery, or "". It assumes that the voters span the zones.
func (z *sizing) simulate(from State, r *spec.PlanRequest) (s *simulation, obstacle string, err error) {
	s, err = newSimulation(z.base.ctx, from, z.base.strategies)
	if err == nil {
		err = s.apply(r)
	}
	if err == nil {
		err = s.Settle()
	}
	if err != nil {
		return nil, "", err
	}
	v, last := spec.PlanView{Quorum: true, NodeRate: z.nodeRate}, s.inspect(recovered)
	for _, t := range s.State.Types() {
		if !s.Types[t].Workers { // no number of nodes would help it
			v.Types = append(v.Types, spec.PlanTypeView{Type: t, Recovered: *last[t]})
		}
	}
	s.judge(&v)
	if k := slices.IndexFunc(v.Findings, isUnsafe); k >= 0 {
		obstacle = v.Findings[k].Message
	}
	return s, obstacle, nil
}

func namesOf(nodes []*model.Node) (names []string) {
	for _, n := range nodes {
		names = append(names, string(n.Member.Node))
	}
	return names
}
