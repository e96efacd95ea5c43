package simulation

import (
	"crypto/sha256"
	"encoding/binary"
	"flag"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/coordinator"
	"github.com/droverhq/drover/sharding/copies"
	"github.com/droverhq/drover/sharding/region"
)

var simRecord = flag.String("sim.record", "", "write a digest of each seed's commands to this file")

// recordedKinds is the number of kinds of runs. It is prime, so each kind meets every variant that its seed selects.
const recordedKinds = 13

// recordedRun returns the kind of run that TestRecordCommands makes of a seed, and the flag that replays it.
func recordedRun(seed uint64) (string, Options) {
	switch seed % recordedKinds {
	case 0:
		return "", Options{Seed: seed}
	case 1:
		return "-sim.keep", Options{Seed: seed, Keep: true}
	case 2:
		return "-sim.copy", Options{Seed: seed, Copy: true}
	case 3:
		return "-sim.replicate", Options{Seed: seed, Replicate: true, DrainTypes: true}
	case 4:
		return "-sim.health", Options{Seed: seed, health: true}
	case 5:
		return "-sim.lasting", Options{Seed: seed, lasting: true}
	case 6:
		return "-sim.outage", Options{Seed: seed, outage: true}
	case 7:
		return "-sim.reshard", resharding(seed)
	case 8:
		return "-sim.failover", failingOver(seed)
	case 9:
		return "-sim.rules", withRules(seed)
	case 10:
		return "-sim.colocated", colocated(seed)
	case 11:
		return "-sim.proxied", proxied(seed)
	}
	return "-sim.workers", withWorkers(seed)
}

// recordRun does a run, and returns the number of its commands and their digest. That has the names of exported
// types and fields, but not of their packages.
func recordRun(t *testing.T, o Options) (Result, string) {
	mode, err := cbor.CoreDetEncOptions().EncMode()
	assert.NoError(t, err)
	digest, commands := sha256.New(), 0
	encoder := mode.NewEncoder(digest)
	var header []byte
	o.record = func(at int64, by sharding.Member, machine string, c any) {
		commands++
		header = binary.AppendVarint(header[:0], at)
		header = append(append(header, by.Incarnation[:]...), machine...)
		for _, v := range []any{c, content(c)} {
			if v != nil {
				header = append(header, typeName(v)...)
			}
		}
		digest.Write(header)
		if err := encoder.Encode(c); err != nil {
			t.Error(err)
		}
	}
	r := Run(o)
	return r, fmt.Sprintf("%d commands, %x", commands, digest.Sum(nil)[:12])
}

// typeName returns the name of a value's type, or of the type to which it points, without the package.
func typeName(v any) string {
	t := reflect.TypeOf(v)
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t.Name()
}

// content returns the message or event in a command, whose type the encoding leaves out.
func content(command any) any {
	switch c := command.(type) {
	case coordinator.Send:
		return c.Message
	case coordinator.Broadcast:
		return c.Message
	case copies.ToCoordinator:
		return c.Message
	case region.SendLeader:
		return c.Message
	case region.ToRegion:
		return c.Event
	case region.ToCoordinator:
		return c.Message
	case *region.Transmit:
		return c.Message
	}
	return nil
}

// TestRecordCommands proves that a refactoring changes no behaviour. Run it before and after, and compare the files.
func TestRecordCommands(t *testing.T) {
	if *simRecord == "" {
		t.Skip("needs -sim.record")
	}
	lines := make([]string, *simSeeds)
	parallel(len(lines), func(i int) bool {
		kind, o := recordedRun(*simFrom + uint64(i))
		r, digest := recordRun(t, o)
		if r.Violation != nil {
			t.Errorf("seed %d %s: %v", o.Seed, kind, r.Violation)
		}
		lines[i] = fmt.Sprintf("-sim.seed=%d %s: %s\n", o.Seed, kind, digest)
		return true
	})
	require.NoError(t, os.WriteFile(*simRecord, []byte(strings.Join(lines, "")), 0o600))
}

// TestDirectCallsEqualStep runs seeds through both entries of the region. A borrowed message that the region keeps
// without a copy changes the commands, even where it breaks no invariant.
func TestDirectCallsEqualStep(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds")
	}
	runs := []Options{{Seed: 1}, {Seed: 3}, resharding(7)}
	parallel(len(runs), func(i int) bool {
		o := runs[i]
		_, one := recordRun(t, o)
		o.otherEntry = true
		_, other := recordRun(t, o)
		return assert.Equal(t, one, other, "seed %d", o.Seed)
	})
}
