package admin

import (
	"fmt"
	"maps"
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
)

// unhealthyPrefix marks what the leader has made a condition. The dashboard relies on it to show a fault only once.
const unhealthyPrefix = "this node is unhealthy: "

// localFaults lists the storage engines that reject writes and the services that are down. They leave the node ready:
// it still serves other types and forwards messages, and a shared outage would leave no node for the load balancer.
func (a *readinessAPI) localFaults() (faults protocol.Conditions) {
	for _, where := range slices.Sorted(maps.Keys(a.stores)) {
		if why := a.stores[where].Refuses(); why != nil {
			fault := protocol.FaultDatabase
			if where == protocol.PersistEmbedded {
				fault = protocol.FaultDisk
			}
			faults = append(faults, protocol.Condition{Fault: fault, Message: fmt.Sprintf(
				"entities with persistence = %q reject writes on this node: %s", where, journal.Cause(why))})
		}
	}
	if a.services == nil {
		return faults
	}
	errs := a.services()
	for _, t := range slices.Sorted(maps.Keys(errs)) {
		faults = append(faults, protocol.Condition{Fault: protocol.FaultService, Type: t, Message: fmt.Sprintf(
			"entities of type %s reject commands on this node: %v", t, errs[t])})
	}
	return faults
}

// faultWarnings merges the faults that a node sees with the conditions that the leader attributes to it, so that each
// appears once. The node's text is preferred, because a condition keeps the error with which it began. diskReported
// says that /readyz already has the disk's fault, which the leader only repeats.
func faultWarnings(local, attributed protocol.Conditions, diskReported bool) (warnings []string) {
	rest := slices.DeleteFunc(slices.Clone(attributed), func(c protocol.Condition) bool {
		return c.Fault.OfNetwork() || c.Fault == protocol.FaultDisk && diskReported
	})
	for _, l := range local {
		same := func(c protocol.Condition) bool { return c.Fault == l.Fault && (l.Type == "" || c.Type == l.Type) }
		if slices.ContainsFunc(rest, same) {
			l.Message, rest = unhealthyPrefix+l.Message, slices.DeleteFunc(rest, same)
		}
		warnings = append(warnings, l.Message)
	}
	for _, c := range rest {
		warnings = append(warnings, unhealthyPrefix+c.Message)
	}
	return warnings
}
