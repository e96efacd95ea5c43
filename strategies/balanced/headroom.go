package balanced

import (
	"cmp"
	"math"
	"slices"
)

// While traffic fluctuates, a node that is within its tolerance now may be outside it a moment later, when the search
// would copy whatever helps at once. So in calm moments, a few moves lower the expected load of the fullest node, each
// only if that is worth its copy.
//
// The expectation is approximated by a soft maximum. A node's risk is the exponential of its excess, raised by its
// variance, and a move gains in proportion to the part of all risks that it removes.

const (
	// The width of the soft maximum is the larger of these parts of the tolerance and of a node's noise.
	widthPart = 0.3
	noisePart = 0.8
	// peakDeviations is how many standard deviations are added to traffic before it is compared with bytes.
	peakDeviations = 0.5
	// variancePart is the weight of a node's variance in its risk.
	variancePart = 0.75
	// Copying all state must lower the expected peak by so many tolerances, if traffic drifts and if it is bursty.
	driftPrice = 3.0
	burstPrice = 1.0
	// The price is doubled after learnSeconds of observation, and falls as the estimates improve.
	learnSeconds = 150.0
	// handoffPart is the cost of a handoff, where 1 is that of copying an average shard.
	handoffPart = 0.5
	// In bursty traffic, the price grows without bound as recent plans approach this part of all state.
	maxCopied = 0.08
	// headroomMoves is how many moves a call makes, unless an exchange adds one.
	headroomMoves = 4
	// A step tries so many of the nodes with the highest risk, and so many of the shards of each.
	headroomSources, headroomOffers = 3, 64
)

// exposure is a node with its risk.
type exposure struct {
	*node
	loadings loadings
	risk     float64
}

// transfer is what a move or an exchange takes from one node to another.
type transfer struct {
	load     load
	loadings loadings
}

// candidate is a shard that may move.
type candidate struct {
	piece
	transfer transfer
}

// headroom is the state of makeHeadroom.
type headroom struct {
	*search
	exposures []exposure // the highest risk first
	loadings  []loadings // by shard; nil if traffic has no patterns
	width     float64    // an excess that is so much higher has e times the risk
	offset    float64    // added to each excess of traffic
	total     float64    // of all risks
}

// choice is a move, or an exchange if back.score is not 0.
type choice struct {
	out, back option
	transfer  transfer
	from, to  int // in exposures
}

// makeHeadroom lowers the expected peak if traffic fluctuates.
func (r *search) makeHeadroom() {
	m := r.memo
	if !m.fluctuates() || !r.smoothed || r.unit[count] > 0 || len(r.aside)+len(r.s.Busy) > 0 || !r.calm() {
		return
	}
	price := driftPrice
	if m.bursty() {
		if m.copied >= maxCopied {
			return
		}
		price = burstPrice / (1 - m.copied/maxCopied)
	}
	price *= r.tolerance * (1 + learnSeconds/max(m.seconds, 1)) / (r.level[count] * float64(len(r.nodes)))
	noise := math.Sqrt(fastVariance*m.dispersion()*r.perMessage*r.level[traffic]) * r.unit[traffic]
	h := headroom{search: r, exposures: make([]exposure, len(r.nodes)),
		width: max(widthPart*r.tolerance, noisePart*noise), offset: float64(peakDeviations * noise)}
	positions := make([]int, len(r.byIndex))
	for i, n := range r.nodes {
		h.exposures[i].node, positions[n.index] = n, i
	}
	if m.patterns != nil && !r.timed {
		h.loadings = m.patterns.byShard(len(r.owners), r.unit[traffic])
		for shard, owner := range r.owners {
			if uint(owner) < uint(len(r.byIndex)) && r.byIndex[owner] != nil {
				h.exposures[positions[owner]].loadings.add(&h.loadings[shard], 1)
			}
		}
	}
	for len(r.moves) < headroomMoves && !r.done() {
		c := h.choose(price)
		if c.out.score == 0 {
			return
		}
		from, to := &h.exposures[c.from], &h.exposures[c.to]
		reason := "load fluctuates, and " + r.name(from.node) + " has less headroom than " + r.name(to.node)
		if r.apply(c.out, reason); c.back.score > 0 {
			r.apply(c.back, reason+"; two shards change places")
		}
		from.loadings.add(&c.transfer.loadings, -1)
		to.loadings.add(&c.transfer.loadings, 1)
	}
}

// calm reports whether every node is within its slack, or the load has not just changed. Otherwise the search is
// waiting to see whether the change lasts.
func (r *search) calm() bool {
	return !r.trend.fresh && !r.trend.unsettled || !slices.ContainsFunc(r.nodes, func(n *node) bool {
		return n.excess[whole][traffic] > n.slack[traffic]
	})
}

// choose returns the move or exchange that gains most for its cost, if that is more than price.
func (h *headroom) choose(price float64) (best choice) {
	h.total, h.fuel = 0, h.fuel-len(h.exposures)*fuelToOffer
	for i := range h.exposures {
		x := &h.exposures[i]
		x.risk = h.riskWith(x, &transfer{}, 0)
		h.total += x.risk
	}
	slices.SortFunc(h.exposures, func(a, b exposure) int {
		return cmp.Or(cmp.Compare(b.risk, a.risk), cmp.Compare(a.index, b.index))
	})
	var offered [headroomOffers]candidate
	var returned [exchangeOffers]candidate
	for i := range min(headroomSources, len(h.exposures)) {
		from := &h.exposures[i]
		mine := h.candidates(from, offered[:])
		for j := len(h.exposures) - 1; j >= max(len(h.exposures)-partners, 0) && h.fuel > 0; j-- {
			to, theirs := &h.exposures[j], returned[:0]
			if j == i {
				continue
			}
			// In bursty traffic, the search among so many pairs would mostly find luck.
			if i == 0 && !h.memo.bursty() && h.limit-len(h.moves) >= 2 {
				theirs = h.candidates(to, returned[:])
			}
			for k := range mine {
				p := &mine[k]
				if !h.mayMove(&p.piece, from, to) {
					continue
				}
				cost := h.copyCost(&p.piece, to)
				if score := h.gain(&p.transfer, from, to) / cost; score > max(price, best.out.score) {
					best = choice{out: option{p.shard, from.index, to.index, score}, transfer: p.transfer,
						from: i, to: j}
				}
				for l := range theirs {
					q := &theirs[l]
					net := transfer{load: load{traffic: p.transfer.load[traffic] - q.transfer.load[traffic],
						storage: p.transfer.load[storage] - q.transfer.load[storage]}}
					score := h.gain(&net, from, to) / (cost + h.copyCost(&q.piece, from))
					if score > max(price, best.out.score) && h.mayMove(&q.piece, to, from) {
						best = choice{option{p.shard, from.index, to.index, score},
							option{q.shard, to.index, from.index, score}, net, i, j}
					}
				}
			}
		}
	}
	return best
}

// candidates fills a buffer with the next shards of a node that may move, and returns the part that it has used.
func (h *headroom) candidates(x *exposure, buffer []candidate) []candidate {
	n := 0
	for range min(len(x.shards[whole]), len(buffer)) {
		if c := &buffer[n]; h.draw(&c.piece, x.node, whole) && !c.hot && !h.estimated(c.shard) {
			if c.transfer.load = c.load[whole]; h.loadings != nil {
				c.transfer.loadings = h.loadings[c.shard]
			}
			n++
		}
	}
	return buffer[:n]
}

// mayMove reports whether the target accepts a shard, and the copy pays off within the time of the long average.
func (h *headroom) mayMove(p *piece, from, to *exposure) bool {
	saved := max(p.load[whole][traffic], p.load[whole][storage]) / from.weight
	return h.accepts(to.node, p) && (p.standbys.on(to.index) || p.bytes/copyRate <= saved*longSeconds)
}

func (h *headroom) copyCost(p *piece, to *exposure) float64 {
	if p.standbys.on(to.index) {
		return handoffPart + h.disruption(p.shard)
	}
	return handoffPart + h.disruption(p.shard) + p.bytes/float64(h.meanBytes+1)
}

// gain returns by how much a transfer lowers the expected excess of the fullest node.
func (h *headroom) gain(t *transfer, from, to *exposure) float64 {
	return h.width * (from.risk + to.risk - h.riskWith(from, t, -1) - h.riskWith(to, t, 1)) / h.total
}

// riskWith returns a node's risk with a transfer added (sign 1) or removed (sign -1).
func (h *headroom) riskWith(x *exposure, t *transfer, sign float64) float64 {
	h.fuel -= fuelToAssess
	e, scale, variance := &x.excess[whole], 1/(x.weight*h.width), 0.0
	if h.loadings != nil {
		h.fuel -= fuelToAssess
		for k, l := range &x.loadings {
			l += float64(sign * t.loadings[k])
			variance += float64(l * l)
		}
	}
	ofTraffic := float64((e[traffic] + h.offset + float64(sign*t.load[traffic])) * scale)
	ofStorage := float64((e[storage] + float64(sign*t.load[storage])) * scale)
	return exp(ofTraffic+float64(variancePart*variance*scale*scale)) + exp(ofStorage)
}

// exp approximates e to the power of x, with the same result on every architecture.
func exp(x float64) float64 {
	y := positive(1 + float64(x/16))
	y *= y
	y *= y
	y *= y
	return float64(y * y)
}
