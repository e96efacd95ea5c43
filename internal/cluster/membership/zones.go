package membership

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/cluster/gossip"
)

// ZoneWarnings names the zones whose loss would cost the quorum. It is empty for a cluster in a single zone, where
// nothing would be left to serve, and for one with too few voters to survive any failure.
func (e VoterSet) ZoneWarnings(members []gossip.Member) (warnings []string) {
	if len(e.Voters) < 3 {
		return nil
	}
	votes := map[string]int{}
	for _, m := range members {
		if e.Votes(m.Server) {
			votes[m.Zone]++
		}
	}
	for zone, n := range votes {
		elsewhere := func(m gossip.Member) bool { return m.Zone != zone && m.Status != gossip.Left }
		if zone != "" && 2*n >= len(e.Voters) && slices.ContainsFunc(members, elsewhere) {
			warnings = append(warnings, fmt.Sprintf("zone %s has %d of %d voters, so the cluster stops if that zone "+
				"fails: add or start coordinators in other zones; it takes three zones to survive the loss of one",
				zone, n, len(e.Voters)))
		}
	}
	slices.Sort(warnings)
	return warnings
}

// zoneGrace is how long the leader may take to move votes before it logs a warning.
const zoneGrace = 5 * time.Second

// zoneLog is what logZones remembers between calls.
type zoneLog struct {
	seen, logged string
	since        time.Time
}

// logZones logs on the leader when the quorum starts or stops depending on one zone.
func (mon *Monitor) logZones(last *zoneLog) {
	voters, err := mon.raft.VoterIDs()
	if err != nil {
		return
	}
	text := strings.Join(VoterSet{Voters: voters}.ZoneWarnings(mon.peers.Members()), "; ")
	if text != last.seen {
		last.seen, last.since = text, time.Now()
	}
	if text == last.logged || time.Since(last.since) < zoneGrace {
		return
	}
	if last.logged = text; text == "" {
		mon.log.Info("the warning about the voters' zones no longer applies")
		return
	}
	mon.log.Warn(text)
}
