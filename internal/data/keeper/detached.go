package keeper

import (
	"time"

	"github.com/droverhq/drover/internal/service/contract"
)

// HeartbeatTimeout is how long an entity waits for an attempt that runs on a former owner, after the last heartbeat.
const HeartbeatTimeout = 20 * time.Second

// Detached, as the error of a sharding.Ended, says that an attempt at an effect goes on while its shard leaves the
// node. Its Progress follows in requests.
type Detached struct {
	Generation uint64 // Host.Generation of the shard that leaves
}

func (Detached) Error() string { return "the attempt continues on the shard's former owner" }

// Relay is the operation with which a former owner reports Progress. Its reply is Wanted, or another boolean.
const Relay Op = "relay"

// Wanted is the reply to Relay if the effect was still open.
const Wanted = "true"

// Progress is the state of a detached attempt. With only Generation set, it is a heartbeat: the attempt still runs.
type Progress struct {
	Generation uint64            `json:"run"`
	Value      []byte            `json:"value,omitempty"` // JSON, byte for byte
	Refused    *contract.Refusal `json:"refused,omitempty"`
	Error      string            `json:"error,omitempty"`
	NotRun     bool              `json:"not_run,omitempty"` // Error is a contract.NotRunError
}
