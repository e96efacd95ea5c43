package simulation

import (
	"crypto/sha256"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/coordinator"
)

var simRecord = flag.String("sim.record", "", "write a digest of each seed's coordinator commands to this file")

// recordedRun returns the kind of run that TestRecordCommands makes of a seed, and the flag that replays it.
func recordedRun(seed uint64) (string, Options) {
	switch seed % 10 {
	case 0:
		return "", Options{Seed: seed}
	case 1:
		return "-sim.keep", Options{Seed: seed, Keep: true}
	case 2:
		return "-sim.copy", Options{Seed: seed, Copy: true}
	case 3, 4:
		return "-sim.replicate", Options{Seed: seed, Replicate: true, DrainTypes: true}
	case 5:
		return "-sim.health", Options{Seed: seed, health: true}
	case 6:
		return "-sim.lasting", Options{Seed: seed, lasting: true}
	case 7:
		return "-sim.reshard", resharding(seed)
	}
	return "-sim.failover", failingOver(seed)
}

// TestRecordCommands proves that a refactoring changes no behaviour. Run it before and after, and compare the files.
func TestRecordCommands(t *testing.T) {
	if *simRecord == "" {
		t.Skip("needs -sim.record")
	}
	mode, err := cbor.CoreDetEncOptions().EncMode()
	require.NoError(t, err)
	lines := make([]string, *simSeeds)
	parallel(len(lines), func(i int) bool {
		kind, o := recordedRun(*simFrom + uint64(i))
		digest, commands := sha256.New(), 0
		encoder := mode.NewEncoder(digest)
		o.record = func(at int64, by sharding.Member, c coordinator.Command) {
			commands++
			if err := encoder.Encode([]any{at, by, fmt.Sprintf("%T", c), c}); err != nil {
				t.Error(err)
			}
		}
		if r := Run(o); r.Violation != nil {
			t.Errorf("seed %d %s: %v", o.Seed, kind, r.Violation)
		}
		lines[i] = fmt.Sprintf("-sim.seed=%d %s: %d commands, %x\n", o.Seed, kind, commands, digest.Sum(nil)[:12])
		return true
	})
	require.NoError(t, os.WriteFile(*simRecord, []byte(strings.Join(lines, "")), 0o600))
}
