package node

import (
	"time"

	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/internal/net/reach"
	"github.com/droverhq/drover/internal/storage/pebblestore"
	"github.com/droverhq/drover/sharding"
)

// platform is what a node takes from the operating system, as far as tests in virtual time replace it.
type platform struct {
	network reach.Network
	now     func() sharding.Instant // the clock of leases
	wall    func() time.Time        // the time of day; components use it through probe.Clock

	storeFS     pebblestore.FS // nil: the machine's
	witnessDir  string         // see pebblestore.Config
	codeCache   string         // the directory of compiled modules; empty: in the data directory
	segmentSize int            // of the Raft log; 0: the library's default
	beforeSync  func()         // if set, runs before the writes of Raft and of the disk probe
	machine     sys.Machine    // reports memory and processors
}

func osPlatform() *platform {
	return &platform{
		network: reach.OS, now: sys.Now, wall: time.Now, witnessDir: sys.VolatileDir(), machine: sys.This(),
	}
}
