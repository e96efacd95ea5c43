package loadmeter

import (
	"slices"
	"sync"
	"time"
)

// A server can take long to respond because it is saturated, or because it holds a request on purpose, as in a long
// poll. Only the former says anything about its capacity. A queue delays all requests alike, so a response time counts
// only if the health checks wait about as long, or if no request at all is much quicker.
const (
	// A response time counts up to promptResponse plus checkFactor times the 90th percentile of the last checks.
	promptResponse          = 25 * time.Millisecond
	checkFactor, checkCount = 4, 30
	// It also counts up to uniformFactor times the mean of a window's short responses, if none of those is quicker than
	// the mean by that factor. They must be the majority, and uniformCount at least. That finds a slow server whose
	// health check bypasses its queue.
	uniformCount, uniformFactor = 10, 3
	shortResponse               = 2 * time.Second
	// A server that hangs would look idle, and its health check may still pass. So its requests count as failures
	// while hungCount are waiting, and it has been silent for twice its longest response so far, or shortResponse.
	// That begins only after learningTime, in which its long polls have ended once.
	hungCount, learningTime = 10, time.Minute
)

// Responses measures the saturation of a proxied server by the times until its responses begin.
type Responses struct {
	mu      sync.Mutex
	checks  []time.Duration // the latest
	spreads []spread        // of the latest periods
	limit   time.Duration   // by which a response time that counts may exceed promptResponse
	longest time.Duration   // of all responses so far

	waiting  int           // requests between Begin and End
	observed time.Duration // the length of the periods since the first request
	silence  time.Duration // and of those since the last response, or the last time that none was waiting

	// The present period.
	spread  spread   // of all responses
	period  Period   // of those that count
	solo    MeanTime // of those that began after the previous one had ended
	lastEnd time.Time
}

// spread summarises the times of the short responses, and counts the others.
type spread struct {
	count, long     int
	total, quickest time.Duration
}

func (s *spread) add(o spread) {
	if s.count == 0 || o.count > 0 && o.quickest < s.quickest {
		s.quickest = o.quickest
	}
	s.count, s.long, s.total = s.count+o.count, s.long+o.long, s.total+o.total
}

// AddCheck adds the time that a health check has taken.
func (r *Responses) AddCheck(took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.checks = append(r.checks[max(len(r.checks)+1-checkCount, 0):], took)
}

// Begin notes that a request is sent to the server.
func (r *Responses) Begin() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.waiting++
	r.observed = max(r.observed, 1)
}

// End notes that a request has stopped waiting after so long.
func (r *Responses) End(took time.Duration, answered bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.waiting--
	if answered {
		r.silence, r.longest = 0, max(r.longest, took)
	}
}

// Add adds a request whose response has just begun, or that has just failed.
func (r *Responses) Add(began, now time.Time, failed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	took := now.Sub(began)
	if took < shortResponse {
		r.spread.add(spread{count: 1, total: took, quickest: took})
	} else {
		r.spread.long++
	}
	if took > promptResponse+r.limit {
		return
	}
	if !began.Before(r.lastEnd) {
		r.solo.Add(took, 1)
	}
	r.period.Busy += max(min(took, now.Sub(r.lastEnd)), 0)
	r.period.Work += took
	r.period.Started++
	if failed {
		r.period.Failed++
	}
	r.lastEnd = now
}

// Take ends a period, and returns the arguments of Saturation.Add.
func (r *Responses) Take(length time.Duration) (p Period, uncontended time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p, r.period = r.period, Period{}
	p.Length = length
	if r.observed > 0 {
		r.observed += length
	}
	r.silence += length
	if r.waiting == 0 {
		r.silence = 0
	}
	if r.waiting >= hungCount && r.observed > learningTime && r.silence > max(2*r.longest, shortResponse) {
		p.Started, p.Failed = p.Started+hungCount, p.Failed+hungCount
	}
	r.spreads, r.spread = appendToWindow(r.spreads, r.spread), spread{}
	r.limit = 0
	if n := len(r.checks); n > 0 {
		r.limit = checkFactor * slices.Sorted(slices.Values(r.checks))[9*n/10]
	}
	var all spread
	for _, s := range r.spreads {
		all.add(s)
	}
	mean := all.total / time.Duration(max(all.count, 1))
	if all.count >= max(uniformCount, all.long) && uniformFactor*all.quickest >= mean {
		r.limit = max(r.limit, uniformFactor*mean)
	}
	return p, r.solo.Take()
}
