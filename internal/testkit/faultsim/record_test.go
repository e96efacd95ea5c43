package faultsim

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"math"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/sharding"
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

func anyCommand(any) bool { return true }

// isDecision reports whether a command is a coordinator's proposal or its call of a strategy.
func isDecision(command any) bool {
	switch command.(type) {
	case coordinator.Propose, coordinator.AskStrategy, coordinator.AskTerms:
		return true
	}
	return false
}

// printDecisions has a run write each decision in full, on a line of its own.
func printDecisions(t *testing.T, o *Options, to io.Writer) {
	o.record = func(at int64, by sharding.Member, _ string, c any) {
		if !isDecision(c) {
			return
		}
		text, err := json.Marshal(c)
		require.NoError(t, err)
		_, err = fmt.Fprintf(to, "%v %v %s %s\n", time.Duration(at), by, reflect.TypeOf(c).Name(), text)
		require.NoError(t, err)
	}
}

// recordRun does a run, and returns the number of the selected commands and their digest.
func recordRun(o Options, selects func(command any) bool) (Result, string) {
	digest, commands := sha256.New(), 0
	var b []byte
	o.record = func(at int64, by sharding.Member, machine string, c any) {
		if !selects(c) {
			return
		}
		commands++
		b = binary.AppendVarint(b[:0], at)
		b = append(append(b, by.Incarnation[:]...), machine...)
		b = appendValue(b, reflect.ValueOf(&c).Elem())
		digest.Write(b)
	}
	r := Run(o)
	return r, fmt.Sprintf("%d commands, %x", commands, digest.Sum(nil)[:12])
}

// appendValue encodes the exported parts of a value. It leaves out the names of packages and fields, so that renaming
// those changes no digest. Only the type of a value in an interface is named.
func appendValue(b []byte, v reflect.Value) []byte {
	if v.IsZero() {
		return append(b, 0)
	}
	b = append(b, 1)
	switch kind := v.Kind(); {
	case v.CanInt():
		return binary.AppendVarint(b, v.Int())
	case v.CanUint():
		return binary.AppendUvarint(b, v.Uint())
	case v.CanFloat():
		return binary.AppendUvarint(b, math.Float64bits(v.Float()))
	case kind == reflect.String:
		return append(binary.AppendUvarint(b, uint64(v.Len())), v.String()...)
	case kind == reflect.Interface:
		t := v.Elem().Type()
		if t.Kind() == reflect.Pointer {
			t = t.Elem()
		}
		return appendValue(append(b, t.Name()...), v.Elem())
	case kind == reflect.Pointer:
		return appendValue(b, v.Elem())
	case kind == reflect.Slice, kind == reflect.Array:
		b = binary.AppendUvarint(b, uint64(v.Len()))
		for i := range v.Len() {
			b = appendValue(b, v.Index(i))
		}
	case kind == reflect.Map:
		var entries [][]byte
		for key, value := range v.Seq2() {
			entries = append(entries, appendValue(appendValue(nil, key), value))
		}
		slices.SortFunc(entries, bytes.Compare)
		return append(b, bytes.Join(entries, nil)...)
	case kind == reflect.Struct:
		for i := range v.NumField() {
			if v.Field(i).CanInterface() {
				b = appendValue(b, v.Field(i))
			}
		}
	}
	return b
}

// TestRecordCommands proves that a refactoring changes no behaviour. Run it before and after, and compare the files.
func TestRecordCommands(t *testing.T) {
	if *simRecord == "" {
		t.Skip("needs -sim.record")
	}
	lines := make([]string, *simSeeds)
	parallel(len(lines), func(i int) bool {
		kind, o := recordedRun(*simFrom + uint64(i))
		r, digest := recordRun(o, anyCommand)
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
		_, one := recordRun(o, anyCommand)
		o.otherEntry = true
		_, other := recordRun(o, anyCommand)
		return assert.Equal(t, one, other, "seed %d", o.Seed)
	})
}
