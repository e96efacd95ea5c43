// Package queueing predicts what callers get from a placement, by simulating a closed queueing network message by
// message. It does no I/O and knows no strategy.
//
// A node serves the messages of all types one at a time, in order of arrival. A caller sends a message, waits for the
// reply, thinks, and sends the next. Service and think times are exponentially distributed. Since a node serves in
// order, the time of a reply is known when its message is sent, so the only events are the callers' next messages.
//
// A second with more messages than a budget is cut short and scaled up. Its cost therefore depends on the number of
// callers, nodes and shards, but not on the rate.
//
// A seed gives the same result on every platform: the package uses only operations that IEEE 754 rounds exactly, and
// converts each product with float64() so that the compiler does not fuse it with an addition.
package queueing

import (
	"container/heap"
	"math"
	"math/rand/v2"
	"sort"
)

const (
	// Timeout is how many seconds a caller waits for a reply: the default of service.timeout.
	Timeout = 5.0
	// failureCost is the part of its service time that a failing message takes.
	failureCost = 0.1
	// shortest is added to each service time, in seconds, so that the clock always advances.
	shortest = 1e-9

	// The budget of messages for one second.
	baseBudget, budgetPerNode, budgetPerCaller = 10_000, 200, 4
)

// Node is a server. Its user may change the exported fields between seconds.
type Node struct {
	Rate    float64 // messages of cost 1 a second
	Failing float64 // the part of its messages that fail

	free   float64 // when it has served its queue
	gauges []gauge // by type
}

// Type is a sharded type and its callers.
type Type struct {
	Callers int
	Sticky  int     // how many of the callers stay with one shard; the others choose one for each message
	Think   float64 // mean seconds between a reply and the caller's next message
	Cost    float64 // of a message

	// Its user sets these before each second.
	Demand []float64 // the relative popularity of each shard
	Owners []*Node   // by shard; nil if nobody serves it

	// What the nodes have measured.
	Counts     []float64 // messages of each shard in the last second
	Rate, Work Averages  // of Counts, and of the seconds for which those messages were on their node

	upTo    []float64 // cumulative Demand
	work    []float64
	roaming float64 // messages of the callers that are not sticky
	chosen  []visit // those of them that reached a node
}

// Network is the nodes and callers of a cluster.
type Network struct {
	types   []*Type
	callers callers
	random  *rand.PCG
	now     float64
	warm    bool
}

// New returns a network in which no message has been sent. The types' Demand must be set.
func New(seed uint64, types []*Type) *Network {
	n := &Network{types: types, random: rand.NewPCG(seed*0x9e3779b97f4a7c15, 0xbf58476d1ce4e5b9)}
	for k, t := range types {
		shards := len(t.Demand)
		t.Counts, t.work, t.upTo = make([]float64, shards), make([]float64, shards), make([]float64, shards)
		t.Rate, t.Work = NewAverages(shards), NewAverages(shards)
		for i := 0; i < t.Callers && shards > 0; i++ {
			n.callers = append(n.callers, caller{at: t.Think * n.exponential(), typ: k, number: i})
		}
	}
	heap.Init(&n.callers)
	return n
}

// Double splits each shard in two, which get half of its figures each.
func (t *Type) Double() {
	for _, column := range []*[]float64{
		&t.Counts, &t.work, &t.upTo, &t.Rate.Fast, &t.Rate.Slow, &t.Work.Fast, &t.Work.Slow,
	} {
		for i := range *column {
			(*column)[i] /= 2
		}
		*column = append(*column, *column...)
	}
}

// Second plays one second, and adds what the callers got to a tally. nodes must include all owners.
func (n *Network) Second(nodes []*Node, into *Tally) {
	if !n.warm { // the queues fill in a second of which only the service times count
		n.warm = true
		n.play(nodes, &Tally{})
		for _, node := range nodes {
			for k := range node.gauges {
				node.gauges[k].keepSolo()
			}
		}
	}
	var second Tally
	length := n.play(nodes, &second)
	into.add(&second, 1/length)
	into.Seconds++
	for k, t := range n.types {
		n.count(t, k, length)
		t.Rate.Add(t.Counts)
		t.Work.Add(t.work)
		for _, node := range nodes {
			node.gauges[k].endPeriod(length)
		}
	}
}

// play sends messages for a second, or until the budget is spent, and returns for how long.
func (n *Network) play(nodes []*Node, tally *Tally) (length float64) {
	for _, node := range nodes {
		if node.gauges == nil {
			node.gauges = make([]gauge, len(n.types))
		}
		for k := range node.gauges {
			node.gauges[k].current = period{}
		}
	}
	for _, t := range n.types {
		clear(t.Counts)
		clear(t.work)
		t.roaming, t.chosen = 0, t.chosen[:0]
		sum := 0.0
		for shard, demand := range t.Demand {
			sum += demand
			t.upTo[shard] = sum
		}
	}
	budget := baseBudget + budgetPerNode*len(nodes) + budgetPerCaller*len(n.callers)
	length = 1
	for sent := 0; len(n.callers) > 0 && n.callers[0].at < n.now+1; sent++ {
		c := &n.callers[0]
		if sent >= budget && c.at > n.now {
			length = c.at - n.now
			break
		}
		c.at = n.send(c, tally) + float64(n.types[c.typ].Think*n.exponential())
		heap.Fix(&n.callers, 0)
	}
	n.now += length
	return length
}

// send plays one message, and returns when its caller stops waiting.
func (n *Network) send(c *caller, tally *Tally) float64 {
	t := n.types[c.typ]
	sticky, position := c.number < t.Sticky, n.uniform()
	if sticky {
		position = (float64(c.number) + 0.5) / float64(t.Sticky)
	} else {
		t.roaming++
	}
	position *= t.upTo[len(t.upTo)-1]
	shard := sort.Search(len(t.upTo)-1, func(i int) bool { return t.upTo[i] > position })
	node := t.Owners[shard]
	if node == nil {
		tally.record(Timeout, true)
		return c.at + Timeout
	}
	service, failed := t.Cost*n.exponential()/node.Rate, n.uniform() < node.Failing
	if failed {
		service = float64(service * failureCost)
	}
	done := max(c.at, node.free) + service + shortest
	if done > c.at+Timeout { // the node drops it when it expires
		done, failed = c.at+Timeout, true
	} else {
		node.free = done
	}
	node.gauges[c.typ].record(c.at, done, failed)
	tally.record(done-c.at, failed)
	if sticky {
		t.Counts[shard], t.work[shard] = t.Counts[shard]+1, t.work[shard]+(done-c.at)
	} else {
		t.chosen = append(t.chosen, visit{shard, done - c.at})
	}
	return done
}

// visit is a message of a caller that is not sticky.
type visit struct {
	shard   int
	latency float64
}

// count adds the messages of the callers that are not sticky to those of the shards. If the second was cut short, most
// shards may have had none by chance, so each gets its share of them instead.
func (n *Network) count(t *Type, k int, length float64) {
	if length == 1 {
		for _, v := range t.chosen {
			t.Counts[v.shard], t.work[v.shard] = t.Counts[v.shard]+1, t.work[v.shard]+v.latency
		}
		return
	}
	for shard, node := range t.Owners {
		t.Counts[shard], t.work[shard] = t.Counts[shard]/length, t.work[shard]/length
		if total := t.upTo[len(t.upTo)-1]; node != nil && total > 0 {
			count := math.Floor(t.roaming*t.Demand[shard]/total/length + n.uniform())
			t.Counts[shard] += count
			t.work[shard] += float64(count * node.gauges[k].current.latency())
		}
	}
}

func (n *Network) uniform() float64 { return float64(float64(n.random.Uint64()>>11) / (1 << 53)) }

// exponential draws a number of mean 1 by von Neumann's method, which needs no logarithm: it accepts a uniform number
// if the descending run that starts with it has an odd length, and adds the number of rejections.
func (n *Network) exponential() float64 {
	for rejected := 0.0; ; rejected++ {
		first, odd := n.uniform(), true
		for last, next := first, n.uniform(); next < last; last, next = next, n.uniform() {
			odd = !odd
		}
		if odd {
			return rejected + first
		}
	}
}

type caller struct {
	at          float64 // when it sends its next message
	typ, number int
}

// callers is a heap of a fixed size, ordered by time.
type callers []caller

func (h callers) Len() int           { return len(h) }
func (h callers) Less(i, j int) bool { return h[i].at < h[j].at }
func (h callers) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (callers) Push(any)             { panic("queueing: the number of callers is fixed") }
func (callers) Pop() any             { panic("queueing: the number of callers is fixed") }
