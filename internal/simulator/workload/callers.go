package workload

import (
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/droverhq/drover/host/harness/lab"
)

// MostTypes bounds the types of a workload.
const MostTypes = 16

// CallerKeys returns the keys that have a meaning only in a workload with callers.
func CallerKeys() []string {
	return []string{"think_ms", "sticky_share", "message_cost", "service_rate", "types"}
}

// HasCallers tells whether the traffic comes from callers that wait, and not at a fixed rate.
func (s Spec) HasCallers() bool { return s.callers > 0 }

// Service returns the nodes' service rate, the callers and the further types for a number of shards, or nil if the
// workload has no callers.
func (s Spec) Service(shards int) *lab.Service {
	if !s.HasCallers() {
		return nil
	}
	service := &lab.Service{Rate: s.serviceRate, Seed: uint64(s.seed), Callers: s.callersOf(shards)}
	for n := 2; n <= int(s.types); n++ {
		service.Others = append(service.Others, s.OtherType(fmt.Sprint("type", n), shards))
	}
	return service
}

// OtherType returns a further type with this workload.
func (s Spec) OtherType(name string, shards int) lab.OtherType {
	return lab.OtherType{Name: name, Shards: shards, Callers: s.callersOf(shards), Workload: s.For(shards)}
}

func (s Spec) callersOf(shards int) lab.Callers {
	g := sync.OnceValue(func() *generator { return newGenerator(s, shards) })
	return lab.Callers{
		Count: int(s.callers), Sticky: int(math.Round(s.callers * s.stickyShare)), Cost: s.messageCost,
		Think: time.Duration(s.thinkMs * float64(time.Millisecond)),
		Demand: func(round int) []float64 {
			if shards == 0 {
				return nil
			}
			return g().expected(round)
		},
	}
}
