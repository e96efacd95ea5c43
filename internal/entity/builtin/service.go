package builtin

import (
	"time"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// Service returns the kind of a type whose commands a service runs. name is contract.KindHTTP or contract.KindWasm.
// The runtime of the type needs entity.Config.Service. Zero durations are the defaults of durable.Options.
func Service(name string, retryFor time.Duration) sharding.Kind {
	return durable.New(name, durable.Options[keeper.ServiceState]{RetryFor: retryFor})
}
