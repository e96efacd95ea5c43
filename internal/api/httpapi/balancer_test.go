package httpapi

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestRegularChecks(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		every, lasting, ago time.Duration
		want                bool
	}{
		"HAProxy":                   {2000 * ms, time.Hour, 1900 * ms, true},
		"HAProxy, soon after start": {2000 * ms, 4 * time.Second, 0, true},
		"Kubernetes":                {10 * time.Second, time.Hour, 9900 * ms, true},
		"many load balancers":       {30 * ms, time.Hour, 0, true},
		"one check":                 {time.Second, 0, 0, false},
		"a short wait":              {50 * ms, 3 * time.Second, 0, false},
		"a long wait that is over":  {50 * ms, 20 * time.Second, 5 * time.Second, false},
		"a removed load balancer":   {2000 * ms, time.Hour, time.Minute, false},
	} {
		var checks readyChecks
		start := time.Unix(1000, 0)
		for at := time.Duration(0); at <= c.lasting; at += c.every {
			checks.record(start.Add(at))
		}
		assert.LessOrEqual(t, len(checks.times), int(checkWindow/checkPrecision)+1, name)
		assert.Equal(t, c.want, checks.regular(start.Add(c.lasting+c.ago)), name)
	}
}

func TestChecksOfSeveralLoadBalancers(t *testing.T) {
	var checks readyChecks
	start := time.Unix(1000, 0)
	for round := range time.Duration(3) {
		for balancer := range time.Duration(3) {
			checks.record(start.Add(round*10*time.Second + balancer*1100*time.Millisecond))
		}
	}
	assert.True(t, checks.regular(start.Add(30*time.Second)))
}
