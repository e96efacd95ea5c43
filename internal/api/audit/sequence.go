package audit

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/droverhq/drover/sharding"
)

// Each record has a number and the time of its predecessor. The time tells whether missing records are recent enough
// to matter. It also tells records apart whose numbers repeat, after a node's disk was replaced or put back.

// position identifies a record of a node.
type position struct {
	sequence uint64
	second   int64 // Unix time; log formats differ in their precision
}

func (r *Record) position() position { return position{r.Sequence, r.Time.Unix()} }

// loadPosition returns zero if the file is missing or damaged, so that the numbering starts again.
func loadPosition(path string) (p position) {
	text, _ := os.ReadFile(path)
	if _, err := fmt.Sscan(string(text), &p.sequence, &p.second); err != nil {
		return position{}
	}
	return p
}

// save overwrites the file in place, which also works on a full disk. If that fails or is lost, the next process
// continues from an earlier record, which loses none and causes no false gap.
func (p position) save(path string) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err == nil {
		fmt.Fprintf(f, "%20d %20d\n", p.sequence, p.second)
		_ = f.Close()
	}
}

// Coverage finds the gaps among records, which may be added in any order and more than once.
type Coverage map[sharding.NodeID]map[position]time.Time // the time of each record's predecessor

// Add ignores a record without a number.
func (c Coverage) Add(r Record) {
	if r.Sequence == 0 {
		return
	}
	if c[r.Node] == nil {
		c[r.Node] = map[position]time.Time{}
	}
	c[r.Node][r.position()] = r.Previous
}

// Gap is a run of missing records.
type Gap struct {
	Node        sharding.NodeID
	First, Last uint64
	Until       time.Time // of the last one
}

// Gaps returns those that end at or after a time, by node.
func (c Coverage) Gaps(since time.Time) (gaps []Gap) {
	for _, node := range slices.Sorted(maps.Keys(c)) {
		var before uint64
		for _, p := range slices.SortedFunc(maps.Keys(c[node]), comparePositions) {
			previous := c[node][p]
			_, found := c[node][position{p.sequence - 1, previous.Unix()}]
			if !found && p.sequence > 1 && previous.Unix() >= since.Unix() {
				if before >= p.sequence-1 { // the numbering has gone back
					before = 0
				}
				gaps = append(gaps, Gap{node, before + 1, p.sequence - 1, previous})
			}
			before = p.sequence
		}
	}
	return gaps
}

// End returns the time of the latest record of one of the nodes. Nothing reveals whether later ones are missing.
func (c Coverage) End(node sharding.NodeID) time.Time {
	return time.Unix(slices.MaxFunc(slices.Collect(maps.Keys(c[node])), comparePositions).second, 0).UTC()
}

// EarlierEnds returns the time of each record after which a node's numbering started again, at or after since. Nothing
// reveals whether records are missing there.
func (c Coverage) EarlierEnds(node sharding.NodeID, since time.Time) (ends []time.Time) {
	all := slices.SortedFunc(maps.Keys(c[node]), comparePositions)
	for i, p := range all {
		if i > 0 && p.sequence == 1 && p.second >= since.Unix() {
			ends = append(ends, time.Unix(all[i-1].second, 0).UTC())
		}
	}
	return ends
}

func comparePositions(a, b position) int {
	return cmp.Or(cmp.Compare(a.second, b.second), cmp.Compare(a.sequence, b.sequence))
}
