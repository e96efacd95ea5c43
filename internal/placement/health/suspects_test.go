package health

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

func TestSuspects(t *testing.T) {
	for name, tc := range map[string]struct {
		nodes string
		down  string // "bc": b reports its link to c as down
		want  string
	}{
		"a crash":                        {"abc", "ac bc", "c"},
		"one broken link":                {"abc", "bc cb", ""},
		"an isolated node accuses all":   {"abc", "ca cb", ""},
		"the leader is left to Raft":     {"abc", "ba ca", ""},
		"half of the observers":          {"abcde", "ae be", ""},
		"two crashes":                    {"abcde", "ad ae bd be cd ce", "de"},
		"a crashed observer has no vote": {"abcde", "ad ae bd be", "de"},
		"most nodes are accused":         {"abcde", "ac ad ae bc bd be", ""},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(tc.nodes)
			suspects := func(down string) (names string) {
				var members []sharding.Member
				for _, x := range r.names {
					report := world{}.reportOf(x, r.names)
					for i, l := range report.Links {
						report.Links[i].Down = strings.Contains(" "+down, " "+x+string(l.Peer.Node))
					}
					r.Observe(r.at, member(x), report)
					members = append(members, member(x))
				}
				r.Evaluate(r.at, members)
				for _, m := range members {
					if r.Unresponsive(m) != nil {
						names += string(m.Node)
					}
				}
				return names
			}
			assert.Equal(t, tc.want, suspects(tc.down))
			assert.Empty(t, suspects(""), "it ends at once")
		})
	}
}

func TestWhenALinkIsDown(t *testing.T) {
	const ttl = 5 * time.Second
	// downAfter answers one probe after slowest, and returns how long the next one is unanswered before the report.
	downAfter := func(ttl, slowest time.Duration, refused bool) time.Duration {
		m, at := NewMonitor(member("a"), Mutations{}), sharding.Instant(1e12)
		m.SetPeers([]sharding.Member{member("a"), member("b")}, nil)
		for end := at.Add(time.Minute); at < end; at = at.Add(fastInterval) {
			out, l := m.Tick(at, Input{LeaseTTL: ttl}), m.links[0]
			isDown := func(r *protocol.HealthReport) bool { return r != nil && len(r.Links) > 0 && r.Links[0].Down }
			switch {
			case isDown(out.Report):
				return at.Sub(l.sentAt)
			case l.seq == 1, l.seq == 2 && at.Sub(l.sentAt) >= slowest:
				m.Receive(at, member("b"), Probe{Seq: l.seq, Echo: true})
			case l.seq == 3 && refused:
				m.Refused(member("b"))
			}
		}
		return 0
	}
	assert.Equal(t, fastInterval, downAfter(ttl, 0, true))
	assert.Equal(t, 1500*time.Millisecond, downAfter(ttl, 0, false))
	assert.Equal(t, 2500*time.Millisecond, downAfter(ttl, time.Second, false))
	assert.Equal(t, 6*time.Second, downAfter(4*ttl, 0, false))
	assert.Zero(t, downAfter(0, 0, true), "short leases are off")
}
