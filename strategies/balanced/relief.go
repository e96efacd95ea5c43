package balanced

import (
	"cmp"
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

const (
	// A slow node gives shards away above overUse times the mean utilisation, and gets some below underUse times it.
	// The gap keeps one from undoing the other. Both aim a little below the mean: an excess holds up all callers, but a
	// shortfall only wastes some of the slow node's time.
	overUse, underUse, aimedUse = 1.15, 0.7, 0.92
	// For finishSeconds after a move, finishUse replaces overUse. So relief ends well below the threshold that starts
	// it, and noise does not start it again.
	finishUse, finishSeconds = 1.02, 25
	// refillFrom is the utilisation below which a sound node gains nothing from giving shards back.
	refillFrom = overUse * lightUse
	// dominantPart is the part of a node's traffic above which a shard stays: it may be what makes the node slow.
	dominantPart = 0.6
	// gaugeSeconds is how long a node's saturation takes to follow a move.
	gaugeSeconds = 11
	// reliefSample is how many shards of slow nodes a call considers, and reliefMoves how many of them it moves.
	reliefSample, reliefMoves = 512, 128
)

const waitingForGauges = "waiting to measure the effect of the last moves"

// relieve brings slow nodes to the utilisation of the others. If it returns a reason, the call ends with that.
func (r *search) relieve() (reason string) {
	var rate, speed, lasting float64
	for _, n := range r.working {
		rate, speed = rate+n.gauge.rate, speed+n.gauge.speed()
		if r.smoothed {
			lasting += r.trend.nodes[n.index].slow
		}
	}
	limit := overUse
	if len(r.aside) > 0 && r.movedWithin(finishSeconds) {
		limit = finishUse
	}
	for _, n := range r.aside {
		if n.condition != slow {
			continue
		}
		g, target := &n.gauge, max(rate/speed, lightUse)
		// The node's part of the slow averages has less noise, and must agree.
		steady := g.use
		if lasting > 0 {
			steady = r.trend.nodes[n.index].slow / lasting * rate / g.speed()
		}
		least, most := min(g.use, steady), max(g.use, steady)
		over := least > limit*target && g.latency > lateFactor*r.reference.gauge.latency
		if !over && (most >= underUse*target || n.room < 0) {
			continue
		}
		before := len(r.moves)
		if over {
			r.shed(n, 1-aimedUse*target/least)
		} else {
			r.refill(n, aimedUse*target/most-1)
		}
		if reason == "" && len(r.moves) > before {
			reason = r.moves[before].Reason
		}
	}
	if reason != "" && r.movedWithin(gaugeSeconds) {
		r.moves, reason = nil, waitingForGauges
	}
	return reason
}

// offer is a shard that could move to or from a slow node.
type offer struct {
	shard       uint32
	rate, score float64
}

// offers returns the shards of a node that have traffic, those with the most for the cost of their move first.
func (r *search) offers(from *node, most int, cost func(*piece) float64) []offer {
	var list []offer
	var p piece
	for _, shard := range from.sample[:min(len(from.sample), most)] {
		r.fuel -= fuelToOffer
		if rate := r.figure(traffic, shard); rate > 0 && r.movable(shard) && !r.moved.has(shard) {
			r.weigh(&p, shard)
			list = append(list, offer{shard, rate, rate / cost(&p)})
		}
	}
	slices.SortFunc(list, func(a, b offer) int {
		return cmp.Or(cmp.Compare(b.score, a.score), cmp.Compare(a.shard, b.shard))
	})
	return list
}

func (r *search) relieved() bool { return r.done() || len(r.moves) >= reliefMoves }

// shed moves about that part of a slow node's traffic to sound nodes.
func (r *search) shed(n *node, part float64) {
	if r.relieved() {
		return
	}
	held := r.held(n)[traffic]
	left, reason := float64(part*held), r.slowText(n)
	cheapest := func(p *piece) float64 {
		for _, index := range &p.standbys {
			if index != pluginapi.NoOwner && r.byIndex[index] != nil {
				return r.cost(p, r.byIndex[index])
			}
		}
		return r.cost(p, n)
	}
	var p piece
	for _, o := range r.offers(n, reliefSample, cheapest) {
		if r.relieved() {
			return
		}
		if o.rate >= 2*left || o.rate > dominantPart*held {
			continue
		}
		r.weigh(&p, o.shard)
		if to := r.refuge(&p, o.rate, n); to != nil {
			left, to.arriving = left-o.rate, to.arriving+o.rate
			r.record(&p, to, reason)
			to.add(&p, 1)
		}
	}
}

// refuge chooses the node for a shard that leaves a slow one: a standby, or else the least loaded. It returns nil if
// the shard would make every node as busy as the one that it leaves.
func (r *search) refuge(p *piece, rate float64, from *node) (best *node) {
	r.fuel -= len(r.nodes) * fuelToRank
	least := 0.0
	for _, n := range r.nodes {
		held := r.held(n)[traffic]
		if !n.fits(p) || n.gauge.use*(held+n.arriving+rate) > from.gauge.use*max(held, rate) {
			continue
		}
		key := (n.excess[whole][traffic] + p.load[whole][traffic]) / n.weight
		if p.standbys.on(n.index) {
			key-- // the search can even that out later, and may find standbys to promote too
		}
		if best == nil || key < least {
			best, least = n, key
		}
	}
	return best
}

// refill adds up to that part to a slow node's traffic, from the busiest sound node.
func (r *search) refill(n *node, part float64) {
	if r.relieved() {
		return
	}
	from := slices.MaxFunc(r.nodes, func(a, b *node) int { return cmp.Compare(a.gauge.use, b.gauge.use) })
	if from.gauge.use < refillFrom {
		return
	}
	left, reason := float64(min(part, 1)*r.held(n)[traffic]), r.name(n)+" is slow, but less busy than "+r.name(from)
	var p piece
	for _, o := range r.offers(from, reliefSample/4, func(p *piece) float64 { return r.cost(p, n) }) {
		if r.weigh(&p, o.shard); o.rate <= left && n.fits(&p) && !r.relieved() {
			left -= o.rate
			r.record(&p, n, reason)
			from.add(&p, -1)
		}
	}
}
