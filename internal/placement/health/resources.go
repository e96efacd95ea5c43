package health

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A node reports on its own disk, services and database. It is blamed only if its peers show that it could be better.

const (
	// A disk is slow if a sync takes longer than slowSync, and slowFactor times the median of all nodes. It recovers at
	// half of that.
	slowSync   = 50 * time.Millisecond
	slowFactor = 5

	// After a dependency has failed on all nodes, they notice its return at different times.
	sharedGrace = 7 * time.Second
)

func (n *node) syncTime() time.Duration {
	return time.Duration(min(n.report.SyncMicros, uint64(time.Hour/time.Microsecond))) * time.Microsecond
}

func (d *Detector) judgeDisks() {
	var all []time.Duration
	for _, n := range d.members {
		if d.fresh(n) && n.syncTime() > 0 {
			all = append(all, n.syncTime())
		}
	}
	var usual time.Duration
	if len(all) > 0 && !d.off.Shared {
		usual = median(all)
	}
	for _, n := range d.members {
		if !d.fresh(n) {
			continue
		}
		if why := cmp.Or(n.report.DiskFault, n.report.LogFault); why != "" {
			d.symptom(n, protocol.Condition{Fault: protocol.FaultDisk, Message: why, OfLog: n.report.LogFault != ""}, 0)
		}
		limit := max(slowSync, slowFactor*usual)
		if n.confirmed(subject{fault: protocol.FaultSlowDisk}) {
			limit /= 2
		}
		if took := n.syncTime(); took > limit {
			message := fmt.Sprintf("its disk takes %s to sync; the median of all nodes is %s",
				took.Round(time.Millisecond), usual.Round(10*time.Microsecond))
			d.symptom(n, protocol.Condition{Fault: protocol.FaultSlowDisk, Message: message}, confirmOther)
		}
	}
}

// judgeClocks takes each node's word: it has compared its clock with those of its peers.
func (d *Detector) judgeClocks() {
	for _, n := range d.members {
		if d.fresh(n) && n.report.ClockFault != "" {
			d.symptom(n, protocol.Condition{Fault: protocol.FaultClock, Message: n.report.ClockFault}, confirmOther)
		}
	}
}

func (d *Detector) observeDependencies(n *node, reports []protocol.DependencyReport) {
	before := n.failing
	n.failing = nil
	for _, r := range reports {
		if s := (subject{r.Fault, r.Type}); r.Error != "" {
			if n.failing == nil {
				n.failing = map[subject]sharding.Instant{}
			}
			n.failing[s] = cmp.Or(before[s], d.now)
		}
	}
}

// usage is how the nodes that use a dependency fare.
type usage struct {
	nodes   int
	answers []sharding.Instant // the last one, for each node that reports no error
}

// usages covers the dependencies that fail on some node.
func (d *Detector) usages() map[subject]*usage {
	all := map[subject]*usage{}
	for _, n := range d.members {
		for s := range n.failing { // unordered: fills a map
			if all[s] == nil {
				all[s] = &usage{}
			}
		}
	}
	for _, n := range d.members {
		if len(all) == 0 || !d.fresh(n) {
			continue
		}
		for _, r := range n.report.Dependencies {
			if u := all[subject{r.Fault, r.Type}]; u != nil && !r.Starting {
				if u.nodes++; r.Error == "" {
					u.answers = append(u.answers, n.reportedAt.Add(-time.Duration(r.IdleMillis)*time.Millisecond))
				}
			}
		}
	}
	for s, u := range all { // unordered: each is judged alone
		if slices.Sort(u.answers); len(u.answers) == 0 && u.nodes > 1 {
			d.sharedAt[s] = d.now
		}
	}
	return all
}

// judgeDependencies blames a node if a third of the nodes have had an answer since its failure began. That a peer
// reports no error is not enough: an idle one is slow to notice an outage.
func (d *Detector) judgeDependencies() {
	for s, at := range d.sharedAt { // unordered: each expires alone
		if d.now.Sub(at) >= sharedGrace {
			delete(d.sharedAt, s)
		}
	}
	usages := d.usages()
	for _, n := range d.members {
		if !d.fresh(n) || len(n.failing) == 0 {
			continue
		}
		for _, r := range n.report.Dependencies {
			s := subject{r.Fault, r.Type}
			if r.Error == "" {
				continue
			}
			u := usages[s]
			earlier, _ := slices.BinarySearch(u.answers, n.failing[s])
			if _, shared := d.sharedAt[s]; !shared && 3*(len(u.answers)-earlier) >= max(u.nodes, 1) ||
				n.confirmed(s) || d.off.Shared {
				message := fmt.Sprintf("the %s of type %s fails on this node: %s", r.Fault, r.Type, r.Error)
				d.symptom(n, protocol.Condition{Fault: r.Fault, Type: r.Type, Message: message}, confirmOther)
			}
		}
	}
}

// Unproven reports whether a member says that a dependency of a type fails or has yet to answer.
func (d *Detector) Unproven(m sharding.Member, t sharding.TypeName) bool {
	n := d.nodes[m]
	return n != nil && n.report != nil && slices.ContainsFunc(n.report.Dependencies,
		func(r protocol.DependencyReport) bool { return r.Type == t && (r.Starting || r.Error != "") })
}
