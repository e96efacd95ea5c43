package loadpoll

import (
	"cmp"
	"fmt"
	"math"
	"net/url"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/entity/loadmeter"
)

// A report can be valid and still lose its load: its keys are not those that the node serves, or its figures vanish
// when they are rounded. Either can also be true for a moment of a server that is right, so it has to last.
const (
	suspectFor = 20 * time.Second
	// emptyFor replaces suspectFor for a report without keys, once an earlier one had a key that the node serves. The
	// server probably leaves out the keys without load.
	emptyFor = 10 * time.Minute
	// maxRounding is the part of a metric that may be lost or gained by rounding.
	maxRounding = 0.2
	// A metric that has been wholeEnough has a good unit, and is only idle when it is small.
	wholeEnough = 100
)

// Served returns the keys that a proxy's server has on this node, and whether each is in use.
type Served func() map[string]bool

// suspicion is a condition that counts once it has lasted.
type suspicion struct{ since time.Time }

func (s *suspicion) confirmed(holds bool, now time.Time, after time.Duration) bool {
	if !holds || s.since.IsZero() {
		s.since = now
	}
	confirmed := holds && now.Sub(s.since) >= after
	if !holds {
		s.since = time.Time{}
	}
	return confirmed
}

// decodeKeys accepts keys as the header Drover-Key has them. A proxy refuses any key that still has an escape after
// decoding, so that is unambiguous.
func decodeKeys(reply *Reply) {
	keys := make(map[string]map[string]float64, len(reply.Keys))
	for name, values := range reply.Keys {
		if decoded, err := url.PathUnescape(name); err == nil {
			name = decoded
		}
		if _, repeated := keys[name]; repeated {
			reply.Repeated = name
		}
		keys[name] = values
	}
	reply.Keys = keys
}

// checkKeys returns an error if the reports have left out keys that were in use, and have had none of the served keys.
// So it does if they have left out most of them, and had most of their load under other names.
func (p *Poller) checkKeys(reply Reply, readings []loadmeter.Reading, now time.Time) error {
	var inUse, reported string
	var own, foreign float64
	matches, byKey, served := false, false, p.Served()
	surplus := 0 // of the keys in use, how many more are left out than reported
	for key, used := range served {
		if _, has := reply.Keys[key]; used && has {
			surplus--
		} else if used {
			inUse, surplus = max(inUse, key), surplus+1
		}
	}
	for key, values := range reply.Keys {
		load := &own
		if _, is := served[key]; is {
			matches = true
		} else {
			load, reported = &foreign, max(reported, key)
		}
		for _, name := range p.Metrics {
			if v := values[name]; v > 0 {
				*load += v
			}
		}
	}
	for _, r := range readings {
		byKey = byKey || r.Shards != nil
	}
	p.matched = p.matched || matches
	after := suspectFor
	if p.matched && len(reply.Keys) == 0 {
		after = emptyFor
	}
	switch {
	case !p.mismatch.confirmed(byKey && (!matches || foreign > own && surplus > 0) && inUse != "", now, after):
		return nil
	case len(reply.Keys) == 0:
		return fmt.Errorf("the reply has no keys, although clients use %.64q: report each key that is in use, even "+
			"with 0, in a plain object and not in a JavaScript Map", inUse)
	}
	return fmt.Errorf("the reply has other keys than this node serves: it has %.64q, and clients use %.64q; "+
		"name them as Drover-Key does", reported, inUse)
}

// checkUnits returns an error if rounding has been distorting a figure of the whole server. Those of shards
// keep their fractions.
func (p *Poller) checkUnits(readings []loadmeter.Reading, now time.Time) error {
	var err error
	for _, r := range readings {
		if r.Node == nil {
			continue
		}
		sum := *r.Node
		lost := math.Abs(sum - math.Round(sum))
		switch rounded := lost > maxRounding*sum; {
		case slices.Contains(p.large, r.Name):
		case !rounded && sum >= wholeEnough:
			p.large = append(p.large, r.Name)
		case rounded:
			err = fmt.Errorf("%s is only %.2g, and strategies see a server's own figures as whole numbers: "+
				"report it in a smaller unit, such as microseconds instead of seconds", r.Name, sum)
		}
	}
	if !p.rounding.confirmed(err != nil, now, suspectFor) {
		return nil
	}
	return err
}

// checkValues returns an error if most keys have been listed without any figure, as JavaScript writes undefined ones.
func (p *Poller) checkValues(reply Reply, now time.Time) error {
	empty := 0
	for _, values := range reply.Keys {
		if len(values) == 0 {
			empty++
		}
	}
	if !p.valueless.confirmed(2*empty > len(reply.Keys) && empty < len(reply.Keys), now, suspectFor) {
		return nil
	}
	return fmt.Errorf("%d of the %d keys in the reply have no figure: report a number, even if it is 0", empty,
		len(reply.Keys))
}

// measure returns the sums of a reply. Their error missing also names what makes the reply unreliable.
func (p *Poller) measure(reply Reply, now time.Time) sums {
	if p.Served != nil {
		decodeKeys(&reply)
	}
	s := p.sum(reply)
	var errKeys error
	if p.Served != nil {
		errKeys = p.checkKeys(reply, s.readings, now)
	}
	errValues := cmp.Or(p.checkUnits(s.readings, now), p.checkValues(reply, now))
	switch {
	case errKeys != nil && len(reply.Keys) == 0: // it may be right, so it still counts as 0
		s.missing = errKeys
	case errKeys != nil:
		s.missing = errKeys
		for i := range s.readings {
			s.readings[i].Shards = nil // a node that seems idle would attract keys
		}
	case s.missing != nil:
	case reply.Repeated != "":
		s.missing = fmt.Errorf("the reply has the key %.64q more than once, and only one counts: add its figures up",
			reply.Repeated)
	default:
		s.missing = errValues
	}
	return s
}
