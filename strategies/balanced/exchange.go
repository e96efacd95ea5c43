package balanced

import "math"

// exchangeOffers is how many of its shards a node offers in an exchange.
const exchangeOffers = 16

// exchange looks for two shards that change places, and reports whether it found them. It is for a node that no single
// move helps: typically one with too much traffic and too few bytes, among nodes that are full of bytes. Half of an
// exchange would make things worse, so it needs room for both moves.
func (r *search) exchange(t task, others []int) bool {
	if t.in != whole || r.limit-len(r.moves) < 2 || t.node.room < 0 {
		return false
	}
	if r.independent {
		return false
	}
	e, slack := &t.node.excess[whole], t.node.slack
	if r.smoothed && len(r.moves) > 0 {
		slack[traffic], slack[storage] = t.node.knee[whole], t.node.knee[whole]
	}
	if math.Abs(e[traffic]) <= slack[traffic] && math.Abs(e[storage]) <= slack[storage] {
		return false // within its slack, it is not worth two copies
	}
	var buffer [exchangeOffers]piece
	n, mine := t.node, buffer[:0]
	for range min(len(n.shards[whole]), exchangeOffers) {
		if p := &buffer[len(mine)]; r.draw(p, n, whole) && !p.hot {
			mine = mine[:len(mine)+1]
		}
	}
	var out, back option
	var theirs piece
	step := 2 * r.stepFuel()
	for _, index := range others {
		other, end := r.byIndex[index], r.fuel-step/len(others)
		for left := len(other.shards[whole]); left > 0 && r.fuel > end; left-- {
			if !r.draw(&theirs, other, whole) || theirs.hot || !r.accepts(n, &theirs) {
				continue
			}
			for i := range mine {
				if score := r.scoreExchange(t, &mine[i], other, &theirs); score > out.score {
					out = option{mine[i].shard, n.index, index, score}
					back = option{theirs.shard, index, n.index, score}
				}
			}
		}
	}
	if out.score == 0 {
		return false
	}
	reason := r.taskText(t) + "; two shards change places"
	r.apply(out, reason)
	r.apply(back, reason)
	return true
}

// scoreExchange returns what an exchange gains for its cost, or 0 if it is not allowed or gains too little.
func (r *search) scoreExchange(t task, mine *piece, other *node, theirs *piece) float64 {
	r.fuel -= fuelToExchange
	n, a, b := t.node, &mine.load[whole], &theirs.load[whole]
	net := load{traffic: b[traffic] - a[traffic], storage: b[storage] - a[storage]}
	if res := t.resource; net[res] < 0 != t.over || math.Abs(net[res]) <= r.tolerance*(a[res]+b[res]) {
		return 0 // it would not help, or the shards differ by no more than noise
	}
	gain := n.penalty[whole] - n.penaltyWith(whole, &net, 1) + other.penalty[whole] - other.penaltyWith(whole, &net, -1)
	gain -= r.margin(a) + r.margin(b)
	if gain <= 0 || !r.accepts(other, mine) || gain <= r.doubt(mine, n, other)+r.doubt(theirs, other, n) {
		return 0
	}
	if t.resource == traffic && !(r.pays(mine, n, other) && r.pays(theirs, other, n)) {
		return 0
	}
	return gain / (r.cost(mine, other) + r.cost(theirs, n))
}
