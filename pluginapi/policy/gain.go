package policy

import (
	"math"

	"github.com/droverhq/drover/pluginapi"
)

// This file decides what a pair gains, and whether that is worth the way in which it has to be carried out.

// atLeast returns the least that w·(p-q) can be, if w is off by doubt, and p and q by the noise.
func (e *pairing) atLeast(w, doubt, p, q float64) float64 {
	gap, blur := p-q, float64(e.noise*(p+q))
	if w < 0 {
		w, gap = -w, -gap
	}
	if w < doubt {
		return float64(-(w + doubt) * (math.Abs(gap) + blur))
	}
	return float64(w*(gap-blur)) - float64(doubt*math.Abs(gap-blur))
}

// balanceGain returns what a pair gains in balance in spite of noise. With one load, a gain is the fall in the highest
// level of its nodes.
func (e *pairing) balanceGain(x, y *offer, a, b, c int) (gain float64) {
	atB, atC := &e.tree[e.leaf[b]], &e.tree[e.leaf[c]]
	atA, fall := atB, 0.0
	if a != pluginapi.NoTarget {
		atA = &e.tree[e.leaf[a]]
	}
	for r := range e.loads {
		px, py := x.part[r], y.part[r]
		levelB, levelC := atB.level[r]+(px-py)/atB.share[r], atC.level[r]+py/atC.share[r]
		if c == a {
			gain += e.atLeast(px-py, float64(e.noise*(px+py)), levelC, atB.level[r]+px/atB.share[r])
			fall = (px - py) / atA.share[r]
		} else {
			gain += e.atLeast(px, float64(e.noise*px), atA.level[r], levelB) +
				e.atLeast(py, float64(e.noise*py), atB.level[r], levelC)
			fall = px / atA.share[r]
			if atA.level[r]-levelC < fall {
				fall = atA.level[r] - levelC
			}
		}
		if atA.level[r]-levelB < fall {
			fall = atA.level[r] - levelB
		}
	}
	if gain > 0 && len(e.loads) == 1 {
		return fall
	}
	return gain
}

// weigh keeps a pair if it is the best so far. mends is by how much it lessens the broken rules of x, and worst the
// limit that a is over.
func (e *pairing) weigh(x, y *offer, a, b, c int, mends uint32, worst int) {
	e.steps -= 1 + len(e.loads)
	gain := cost{breach: mends, load: e.balanceGain(x, y, a, b, c)}
	if worst >= 0 {
		l, back := &e.limits[worst], y.amount[worst]
		if c != a {
			back = 0
		}
		net, excess := x.amount[worst]-back, l.used[a]-l.most[a]
		if float64(net) > e.margin(l.measured)*float64(back) && net >= min(excess, l.mean/4) {
			relief := float64(min(net, excess)) / l.divisor(a)
			gain = cost{breach: max(mends, overLimit), load: relief + float64(gain.load*tieBreak)}
		}
	}
	if !e.found.gain.less(gain) || gain.breach == 0 && gain.load <= 0 {
		return
	}
	p := pair{x: x, y: y, a: a, b: b, c: c, price: e.priceOf(x, b) + e.priceOf(y, c), gain: gain}
	repeats := uint64(x.moves + y.moves)
	if repeats > 0 && mends == 0 && (int(repeats) > e.repeats || max(x.moves, y.moves) > 1) &&
		!e.isUrgent(a, worst, gain) {
		return
	}
	factor := float64(p.price*(1+repeats)) / 2
	e.steps -= 1 + len(e.limits)
	switch {
	case c != a:
	case e.exceeds(x.shard, b) == 0:
		p.order = xFirst
	case e.exceeds(y.shard, a) != 0:
		factor *= disruption
		p.order = e.disruptiveOrder(&p)
	}
	p.gain.load = gain.load / factor
	if gain.load < 0 {
		p.gain.load = gain.load * factor
	}
	if p.order >= 0 && e.found.gain.less(p.gain) && p.price <= e.affordable {
		e.found = p
	}
}

// isUrgent reports whether a settled placement has a node so far from its goal that a pair may repeat any move.
func (e *pairing) isUrgent(a, worst int, gain cost) bool {
	return e.settled && (gain.breach != 0 && worst >= 0 || e.isAbove(a, unevenLevel-1))
}

// disruptiveOrder returns how two shards change places although neither fits first, or -1 if they must not. Shards that
// may be stopped are released. Otherwise one node exceeds a soft limit by one shard until the other has left.
func (e *pairing) disruptiveOrder(p *pair) order {
	if !e.mayDisrupt || !e.isLargeGain(p) {
		return -1
	}
	for r := range e.limits { // the second move would never be made
		c := &e.limits[r]
		staysOver := c.used[p.a]+c.leaving[p.a]-p.x.amount[r]+p.y.amount[r] > c.most[p.a]
		if staysOver && (c.bit&e.hard != 0 || !e.s.Stoppable) {
			return -1
		}
	}
	switch {
	case e.s.Stoppable:
		return release
	case e.exceeds(p.x.shard, p.b)&e.hard == 0:
		return xFirst
	case e.exceeds(p.y.shard, p.a)&e.hard == 0:
		return yFirst
	}
	return -1
}

// isLargeGain reports whether an exchange justifies a disruption: it mends a term, or one node is far above the other.
// An excess within the tolerance justifies only a stop, and only if that ends it.
func (e *pairing) isLargeGain(p *pair) bool {
	if r := e.worstLimit(p.a); r >= 0 && p.gain.breach == overLimit {
		c := &e.limits[r]
		ends := c.used[p.a]-p.x.amount[r]+p.y.amount[r] <= c.most[p.a]
		if c.fill(p.a) > 1+e.margin(c.measured) || ends && e.s.Stoppable {
			return true
		}
	} else if p.gain.breach != 0 {
		return true
	}
	return e.isFarAbove(p.a, p.b)
}

func (e *pairing) isFarAbove(a, b int) bool {
	for r := range e.loads {
		if e.tree[e.leaf[a]].level[r] > e.tree[e.leaf[b]].level[r]*(1+disruption*e.margin(true)) {
			return true
		}
	}
	return false
}

func (e *pairing) priceOf(o *offer, to int) uint64 {
	if e.Price == nil || e.s.Owners[o.shard] == none {
		return 1
	}
	return min(max(e.Price(e.actual, o.shard, to), 1), mostPrice/2)
}
