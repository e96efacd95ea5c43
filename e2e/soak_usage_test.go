//go:build linux

package e2e

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"runtime/pprof"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/trend"
)

const (
	mib = 1 << 20
	// blockCache is the size of Pebble's cache under limitCache, which includes its memtables.
	blockCache = 64 * mib
	// leftPerVisit is what a deleted entity and its Send leave on disk by design (docs/reference/limits.md).
	leftPerVisit = 250

	seriesGoroutines  = "goroutines"
	seriesDescriptors = "descriptors"
	seriesHeap        = "heap without block cache"
	seriesCache       = "block cache"
	seriesRSS         = "RSS without block cache"
	seriesCode        = "machine code"
	seriesTables      = "disk: store"
	seriesWAL         = "disk: store/*.log"
)

// soakRules has the series that may grow by more than a mebibyte, and those that are counts. The limits are those of
// the product.
var soakRules = map[string]trend.Rule{
	seriesGoroutines:  {Slack: 15},
	seriesDescriptors: {Slack: 10},
	seriesHeap:        {Slack: 4 * mib},
	seriesCache:       {Slack: 4 * mib, Limit: blockCache * 1.5}, // with size classes and overhead
	seriesRSS:         {Slack: 32 * mib},
	seriesCode:        {Slack: mib / 2},
	seriesTables:      {Slack: 8 * mib},
	seriesWAL:         {Slack: mib, Limit: 96 * mib},
	"disk: cache":     {Slack: mib, Limit: 20 * mib}, // 128 of the modules that the soak deploys
	"disk: raft":      {Slack: mib, Limit: 128 * mib},
	"disk: records":   {Slack: mib, Limit: 64 * mib},
}

// soakUsage collects the disk use of all nodes, and the resources of the processes that are never restarted.
type soakUsage struct {
	t           *testing.T
	all, steady []*node
	samples     int
	series      map[[2]string][]float64 // by node and name
}

func newSoakUsage(t *testing.T, all, steady []*node) *soakUsage {
	return &soakUsage{t: t, all: all, steady: steady, series: map[[2]string][]float64{}}
}

func (u *soakUsage) sample() {
	for _, n := range u.all {
		values, err := diskUsage(n.data())
		require.NoError(u.t, err)
		if slices.Contains(u.steady, n) {
			path := filepath.Join(n.dir, "usage.json")
			require.NoError(u.t, n.fault("usage "+path))
			text, err := os.ReadFile(path)
			require.NoError(u.t, err)
			require.NoError(u.t, json.Unmarshal(text, &values))
		}
		for name, value := range values {
			key := [2]string{n.name, name}
			missed := make([]float64, u.samples-len(u.series[key])) // the directory did not exist
			u.series[key] = append(append(u.series[key], missed...), value)
		}
	}
	u.samples++
}

// report prints and judges every series. If the test has failed, it keeps profiles of the steady nodes.
func (u *soakUsage) report(visits int64) {
	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "NODE\tSERIES\tEARLY\tMIDDLE\tLATE\tPEAK\tGROWTH\tALLOWED\tVERDICT")
	for _, key := range slices.SortedFunc(maps.Keys(u.series), func(a, b [2]string) int {
		return slices.Compare(a[:], b[:])
	}) {
		name, unit := key[1], float64(mib)
		rule := cmp.Or(soakRules[name], trend.Rule{Slack: mib})
		switch name {
		case seriesGoroutines, seriesDescriptors:
			unit = 1
		case seriesTables:
			rule.PerSample = leftPerVisit * float64(visits) / float64(u.samples)
		case seriesRSS:
			if slices.Max(u.series[[2]string{key[0], seriesCache}]) < mib { // with cgo, the cache is not in the heap
				rule.Slack += blockCache
			}
		}
		r := trend.Judge(u.series[key], rule)
		fmt.Fprintf(table, "%s\t%s\t", key[0], name)
		for _, value := range append(r.Floors[:], r.Peak, r.Growth, r.Allowed) {
			fmt.Fprintf(table, "%.1f\t", value/unit)
		}
		fmt.Fprintln(table, r.Verdict)
		assert.True(u.t, r.Verdict.OK() || u.t.Failed() && r.Verdict == trend.TooShort,
			"node %s, %s: %s", key[0], name, r.Verdict)
	}
	table.Flush()
	u.t.Logf("lower quartiles after the warm-up, of %d samples; sizes in MiB:\n%s", u.samples, &text)
	if u.t.Failed() || *logs != "" {
		u.keepProfiles()
	}
}

func (u *soakUsage) keepProfiles() {
	dir := *logs
	if dir == "" {
		var err error
		dir, err = os.MkdirTemp("", "drover-soak-")
		require.NoError(u.t, err)
	}
	for _, n := range u.steady {
		for _, profile := range []string{"heap", "goroutine"} {
			assert.NoError(u.t, n.fault(profile+" "+filepath.Join(dir, n.name+"-"+profile+".pprof")))
		}
	}
	u.t.Logf("heap and goroutine profiles are in %s", dir)
}

// diskUsage returns the size of each directory in data_dir.
func diskUsage(dir string) (map[string]float64, error) {
	sizes := map[string]float64{}
	return sizes, fs.WalkDir(os.DirFS(dir), ".", func(path string, entry fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = entry.Info()
		}
		if errors.Is(err, fs.ErrNotExist) { // the node has removed it
			return nil
		}
		if err != nil || info.IsDir() {
			return err
		}
		part, _, nested := strings.Cut(path, "/")
		name := "disk: " + part
		if !nested {
			name = "disk: other files"
		} else if name == seriesTables && filepath.Ext(path) == ".log" {
			name = seriesWAL
		}
		sizes[name] += float64(info.Size())
		return nil
	})
}

// writeUsage runs in the process of a node. It writes the node's resource use, or the profile of that name, to a file.
func writeUsage(what, path string) error {
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	defer file.Close()
	runtime.GC() // the second collection empties the pools
	debug.FreeOSMemory()
	if profile := pprof.Lookup(what); profile != nil {
		return profile.WriteTo(file, 0)
	}
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	rss, cache := memoryOf(os.Getpid(), "VmRSS"), blockCacheBytes()
	descriptors, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		return err
	}
	code, err := machineCodeBytes()
	if err != nil {
		return err
	}
	return json.NewEncoder(file).Encode(map[string]float64{
		seriesGoroutines:  float64(runtime.NumGoroutine()),
		seriesDescriptors: float64(len(descriptors)),
		seriesHeap:        float64(stats.HeapAlloc) - cache,
		seriesCache:       cache,
		seriesRSS:         float64(rss) - cache,
		seriesCode:        code,
	})
}

// blockCacheBytes estimates from the heap profile what Pebble's block cache and memtables hold. They have a fixed
// size and fill slowly, which would look like a leak.
func blockCacheBytes() (sum float64) {
	var records []runtime.MemProfileRecord
	n, ok := runtime.MemProfile(nil, false)
	for !ok {
		records = make([]runtime.MemProfileRecord, n+100)
		n, ok = runtime.MemProfile(records, false)
	}
	for _, r := range records[:n] {
		for frames, more := runtime.CallersFrames(r.Stack()), r.InUseObjects() > 0; more; {
			var frame runtime.Frame
			frame, more = frames.Next()
			if strings.Contains(frame.Function, "/pebble/") && (strings.Contains(frame.Function, "/internal/cache.") ||
				strings.Contains(frame.Function, "/internal/manual.")) {
				size := float64(r.InUseBytes()) / float64(r.InUseObjects())
				sum += float64(r.InUseBytes()) / (1 - math.Exp(-size/float64(runtime.MemProfileRate)))
				break
			}
		}
	}
	return sum
}

// machineCodeBytes sums the anonymous executable mappings, which hold compiled modules.
func machineCodeBytes() (sum float64, err error) {
	text, err := os.ReadFile("/proc/self/maps")
	for line := range strings.Lines(string(text)) {
		var from, to uint64
		if fields := strings.Fields(line); len(fields) == 5 && strings.Contains(fields[1], "x") {
			if _, err := fmt.Sscanf(fields[0], "%x-%x", &from, &to); err != nil {
				return 0, err
			}
			sum += float64(to - from)
		}
	}
	return sum, err
}
