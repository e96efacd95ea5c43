package holder

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/sharding"
)

const (
	maxLease    = time.Hour
	maxInterval = 5 * time.Second // between renewals

	// A wait outlasts so many renewals, which then take one request each. Envoy ends a request after 15 s by default.
	renewalsPerWait = 4
	maxWait         = 14 * time.Second
	// grid is that on which nodes end waits. The renewals in between keep to it, so that they share log entries.
	grid = 250 * time.Millisecond

	minTimeout  = 250 * time.Millisecond
	maxTimeout  = 3500 * time.Millisecond // a node without a leader answers after three seconds
	goneTimeout = time.Second

	minBackoff       = 50 * time.Millisecond
	maxBackoff       = time.Second
	throttledBackoff = 100 * time.Millisecond

	// coalesce is how long news waits for more news.
	coalesce = 5 * time.Millisecond
	// A worker makes one call in callCost, and may be callBurst ahead. Nodes allow somewhat more.
	callCost  = 110 * time.Millisecond
	callBurst = 16 * callCost
	// A reply that takes longer than slowReply shows that the nodes are saturated, as when thousands of workers start.
	// News then waits for slowFactor times the excess, so that one call reports much of it. Otherwise each worker would
	// always have a call in the queue, and those of a large type would time out together, again and again.
	slowReply  = 150 * time.Millisecond
	slowFactor = 8
	// slowTimeouts calls in a row that time out are more likely slow than lost.
	slowTimeouts = 3
	// awayTime is how long a worker stays with another node before it tries its own again. Without that, a rolling
	// restart would leave all workers on one node.
	awayTime = time.Minute
)

// The statuses of HTTP that a worker tells apart.
const (
	statusBadRequest   = 400
	statusUnauthorized = 401
	statusForbidden    = 403
	statusOutdated     = 409
	statusThrottled    = 429
)

// calls is the state of the conversation with the nodes. At most one Send and one Wait are in flight.
type calls struct {
	seq      uint64 // of the last Send
	calling  bool
	mayWait  bool // the last call has renewed the lease, and no wait has followed it
	isGone   bool // the last call said so
	sentAt   sharding.Instant
	deadline sharding.Instant            // of the call in flight
	took     time.Duration               // the last call that had a reply
	timeouts int                         // since that call
	history  map[uint64]sharding.Instant // only for Mutations.LateReply: when each call was sent

	waitSeq uint64 // of the last Wait
	waiting bool
	waitEnd sharding.Instant // its timeout

	digest     string // of the last reply, if the next call may use it
	sentDigest string // of the last call

	dueAt       sharding.Instant // of the next renewal or retry
	promptAt    sharding.Instant // of a call with news, or Never
	retryAt     sharding.Instant // no call is sent earlier
	spent       sharding.Instant // when the calls so far are paid for
	backoff     time.Duration
	waitBackoff time.Duration

	node     int
	returnAt sharding.Instant // to the home node
	cluster  string
	foreign  map[int]bool // the nodes whose last answer, since the last reply, came from another cluster
}

func (h *Holder) callSoon() { h.calls.promptAt = min(h.calls.promptAt, h.now.Add(coalesce)) }

// nextCall returns when the call in flight times out, or else when the next one is due.
func (h *Holder) nextCall() sharding.Instant {
	c := &h.calls
	switch {
	case h.farewell == 0:
		return Never
	case c.calling:
		return c.deadline
	}
	return max(min(c.dueAt, max(c.promptAt, h.newsAt())), c.retryAt, c.spent.Add(-callBurst))
}

// newsAt returns when news may cause a call. A worker that ends does not wait, because it has little time.
func (h *Holder) newsAt() sharding.Instant {
	c := &h.calls
	if h.leaving() || h.quitting() {
		return 0
	}
	return c.sentAt.Add(slowFactor * max(c.took-slowReply, 0))
}

// communicate sends a call if one is due, and otherwise waits for changes until then.
func (h *Holder) communicate() {
	c := &h.calls
	switch {
	case c.calling || h.farewell == 0:
	case h.now >= h.nextCall():
		h.send()
	case c.mayWait && c.promptAt == Never:
		c.mayWait = false
		if !c.waiting || h.now >= c.waitEnd.Add(grid) {
			h.wait()
		}
	}
}

// wait begins a wait that times out when a renewal is due.
func (h *Holder) wait() {
	c, interval := &h.calls, h.interval()
	end := c.dueAt.Add((min(renewalsPerWait, maxWait/interval) - 1) * interval)
	timeout := max(end.Sub(h.now).Truncate(time.Millisecond), time.Millisecond)
	c.waitSeq, c.waiting, c.waitEnd = c.waitSeq+1, true, end
	h.out = append(h.out, Wait{c.waitSeq, c.node, c.cluster, h.seen, timeout})
}

// interval returns the time between two renewals.
func (h *Holder) interval() time.Duration {
	return max(min(h.lease/3, maxInterval).Truncate(grid), grid)
}

func (h *Holder) send() {
	c := &h.calls
	if h.now >= c.returnAt && c.node != h.config.Home {
		c.node, c.waiting = h.config.Home, false
	}
	call := h.report()
	running := call.Running
	if c.digest != "" && call.State == "" && len(running) == h.owned && len(call.Busy) == 0 { // rule 9
		call.Digest, call.Running = c.digest, nil
	}
	c.seq++
	c.digest, c.sentDigest = "", call.Digest
	c.calling, c.mayWait, c.isGone = true, false, call.State == workerapi.Gone
	c.sentAt, c.deadline, c.promptAt = h.now, h.now.Add(h.timeout()), Never
	c.spent = max(c.spent, h.now).Add(callCost)
	if h.config.Mutations.LateReply {
		if c.history == nil {
			c.history = map[uint64]sharding.Instant{}
		}
		c.history[c.seq] = h.now
	}
	h.out = append(h.out, Send{c.seq, c.node, c.cluster, call, running, c.waiting})
}

// timeout returns how long a node may take. Five attempts fit between a renewal and the end of the lease, which is
// enough for an election and a node that hangs. Once the lease has expired, a slow reply is better than none. So it is
// after a slow reply or several timeouts, because to abandon a call adds to the nodes' load.
func (h *Holder) timeout() time.Duration {
	limit := maxTimeout
	if h.calls.isGone {
		limit = goneTimeout
	}
	switch {
	case h.lease == 0:
		return limit
	case h.now >= h.expiry:
		return min(max(h.lease/2, minTimeout), limit)
	}
	least := h.lease / 8
	if h.calls.timeouts >= slowTimeouts {
		least = h.lease / 4
	}
	return min(max(least, min(3*h.calls.took, h.lease/3), minTimeout), limit)
}

func (h *Holder) checkTimeout() {
	if h.calls.calling && h.now >= h.calls.deadline {
		h.calls.timeouts++
		h.onFailure(CallFailed{Seq: h.calls.seq})
	}
}

func (h *Holder) onReply(e Replied) {
	c, r := &h.calls, &e.Reply
	if !c.calling || e.Seq != c.seq { // rule 6
		sentAt, known := c.history[e.Seq]
		if known && r.LeaseMS > 0 && !c.isGone {
			h.renew(r, sentAt)
		}
		return
	}
	if c.isForeign(e.Cluster) || !isValid(r) {
		h.onFailure(CallFailed{Seq: e.Seq, Cluster: e.Cluster})
		return
	}
	c.calling, c.took, c.timeouts = false, h.now.Sub(c.sentAt), 0
	clear(c.foreign)
	if c.cluster == "" {
		c.cluster = e.Cluster
	}
	if c.isGone {
		h.farewell = 0
		return
	}
	h.state, h.detail, h.denied = r.State, r.Detail, r.LeaseMS == 0
	switch {
	case !h.denied:
		h.renew(r, c.sentAt)
	case r.State == workerapi.Replaced:
		h.expiry = min(h.expiry, h.now)
	case h.config.Mutations.ListsWithoutLease:
		h.follow(r)
	}
	h.checkLease()
	if h.denied || r.State == workerapi.Joining {
		h.retry(h.now)
		return
	}
	c.backoff, c.mayWait = 0, true
	c.dueAt = c.sentAt.Add(h.interval())
}

// renew applies a reply with a lease, which counts from before the call was sent (rule 1).
func (h *Holder) renew(r *workerapi.Reply, sentAt sharding.Instant) {
	if h.config.Mutations.LeaseFromReply {
		sentAt = h.now
	}
	h.seen, h.count, h.named = r.Revision, r.Shards, r.Named
	h.lease = time.Duration(min(r.LeaseMS, maxLease.Milliseconds())) * time.Millisecond
	h.expiry = sentAt.Add(h.lease)
	h.leased = h.covered(h.now)
	h.calls.digest = r.Digest
	if r.Digest != "" && r.Digest == h.calls.sentDigest {
		h.reconcileAll()
	} else {
		h.follow(r)
	}
}

// isValid reports whether a reply can be followed. One that cannot would make every later call invalid.
func isValid(r *workerapi.Reply) bool {
	isBad := func(g workerapi.Grant) bool {
		return g[0] >= sharding.MaxShards || g[1] == 0 || g[1] > workerapi.MaxEpoch
	}
	if r.LeaseMS <= 0 {
		return r.LeaseMS == 0 && r.State != ""
	}
	return r.Shards > 0 && !slices.ContainsFunc(slices.Concat(r.Run, r.Stop, r.Prepare), isBad)
}

func (c *calls) isForeign(cluster string) bool {
	return c.cluster != "" && cluster != "" && cluster != c.cluster
}

func (h *Holder) onFailure(e CallFailed) {
	c := &h.calls
	if !c.calling || e.Seq != c.seq {
		return
	}
	c.calling = false
	if c.isGone {
		h.farewell--
	}
	delete(c.foreign, c.node)
	if c.isForeign(e.Cluster) {
		c.foreign[c.node] = true
	}
	rejected := e.Status == statusBadRequest || e.Status == statusUnauthorized || e.Status == statusForbidden
	switch {
	case len(c.foreign) == h.config.Nodes:
		h.farewell = 0
		h.quit(ErrOtherCluster)
	case rejected && h.lease == 0 && !c.foreign[c.node]:
		h.farewell = 0
		h.quit(e.Err)
	case e.Status == statusOutdated && c.sentDigest != "":
		c.dueAt = h.now
	case e.Status == statusThrottled:
		c.retryAt = h.now.Add(throttledBackoff)
		c.dueAt = c.retryAt
	default:
		h.nextNode()
		h.retry(c.sentAt) // an attempt that has timed out has waited enough
	}
}

// retry schedules the next call after a backoff, which is short enough for many attempts within a lease.
func (h *Holder) retry(from sharding.Instant) {
	c := &h.calls
	limit := maxBackoff
	if h.now < h.expiry {
		limit = min(h.lease/20, limit)
	}
	c.backoff = max(min(2*c.backoff, limit), minBackoff)
	c.retryAt = from.Add(c.backoff)
	c.dueAt = c.retryAt
}

func (h *Holder) nextNode() {
	h.calls.node = (h.calls.node + 1) % h.config.Nodes
	h.calls.returnAt, h.calls.waiting = h.now.Add(awayTime), false
}

// onWaitEnded calls at once, for the news or for the renewal. After an error the node may be down, and changes would go
// unnoticed until the renewal, so it calls the next node after a backoff. During a call, the next wait finds both out.
func (h *Holder) onWaitEnded(e WaitEnded) {
	c := &h.calls
	if !c.waiting || e.Seq != c.waitSeq {
		return
	}
	c.waiting = false
	if c.calling {
		return
	}
	if !e.Failed {
		c.waitBackoff, c.promptAt = 0, h.now
		if h.now < c.waitEnd.Add(-grid) { // there is news, so the digest is outdated
			c.digest = ""
		}
		return
	}
	c.waitBackoff = min(max(2*c.waitBackoff, 2*minBackoff), maxInterval)
	h.nextNode()
	c.dueAt = min(c.dueAt, h.now.Add(c.waitBackoff))
}
