package balanced

import "slices"

// queue is a binary heap of the candidates: the least loaded first, and those with a nearly full disk last. It is
// written out because container/heap makes two interface calls for each level, which a guest cannot afford.
type queue struct {
	heap    []int   // node indices
	nodes   []*node // by node index, as are keys and places
	keys    []float64
	places  []int   // in heap
	average float64 // load of a shard, over all resources
}

func newQueue(c *cluster) *queue {
	q := &queue{heap: make([]int, len(c.nodes)), nodes: c.byIndex, keys: make([]float64, len(c.byIndex)),
		places: make([]int, len(c.byIndex))}
	for r := range resources {
		q.average += c.level[r] * c.unit[r] / max(c.level[count], 1e-9)
	}
	for i, n := range slices.Backward(c.nodes) {
		q.heap[i], q.places[n.index] = n.index, i
		q.update(n)
	}
	return q
}

// update restores the heap after a node's load has risen.
func (q *queue) update(n *node) {
	const full = 1e18
	e := &n.excess[whole]
	key := (e[traffic] + e[storage] + e[count] + float64(q.average/2)) / n.weight
	if n.room < 0 {
		key = full
	}
	q.keys[n.index] = key
	i := q.places[n.index]
	for child := 2*i + 1; child < len(q.heap); child = 2*i + 1 {
		if child+1 < len(q.heap) && q.before(q.heap[child+1], q.heap[child]) {
			child++
		}
		if !q.before(q.heap[child], n.index) {
			break
		}
		q.heap[i], q.places[q.heap[child]] = q.heap[child], i
		i = child
	}
	q.heap[i], q.places[n.index] = n.index, i
}

func (q *queue) before(a, b int) bool {
	if x, y := q.keys[a], q.keys[b]; x != y {
		return x < y
	}
	return q.nodes[a].precedes(q.nodes[b])
}
