package httpapi

import (
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/api/spec"
)

// A load balancer checks /readyz for as long as the node runs, whereas a script or a test stops once the node is ready.
// So a node assumes one if its successful checks are spread over some seconds, and have not stopped.
const (
	checkWindow    = 35 * time.Second // three checks at the default interval of Kubernetes
	checkPrecision = time.Second      // checks that are closer together count once
	minChecks      = 3
	minCheckSpan   = 4 * time.Second
)

// readyChecks records the successful checks of /readyz.
type readyChecks struct {
	mu    sync.Mutex
	times []time.Time // within checkWindow of the last, and at least checkPrecision apart
}

func (c *readyChecks) record(now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.expire(now)
	if n := len(c.times); n == 0 || now.Sub(c.times[n-1]) >= checkPrecision {
		c.times = append(c.times, now)
	}
}

func (c *readyChecks) expire(now time.Time) {
	c.times = slices.DeleteFunc(c.times, func(t time.Time) bool { return now.Sub(t) > checkWindow })
}

// regular reports whether the checks look like those of a load balancer.
func (c *readyChecks) regular(now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.expire(now)
	if len(c.times) < minChecks {
		return false
	}
	last := c.times[len(c.times)-1]
	var interval time.Duration // the longest, since several load balancers may check in quick succession
	for i, t := range c.times[1:] {
		interval = max(interval, t.Sub(c.times[i]))
	}
	return last.Sub(c.times[0]) >= minCheckSpan && now.Sub(last) <= 2*interval+checkPrecision
}

// noteCheck records a request if it is a successful check. Those of `drover ready`, which the image's health
// check runs, do not count.
func (s *Server) noteCheck(r *http.Request, route *route, status int) {
	isCheck := route != nil && route.pattern == spec.Ready.Pattern
	if isCheck && status == http.StatusOK && r.UserAgent() != spec.CLIAgent {
		s.checks.record(time.Now()) // machine clock: only intervals count
	}
}

// BehindLoadBalancer reports whether something has been checking /readyz regularly.
func (s *Server) BehindLoadBalancer() bool {
	return s.checks.regular(time.Now()) // machine clock: only intervals count
}
