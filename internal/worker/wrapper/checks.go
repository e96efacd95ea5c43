package wrapper

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/internal/worker/holder"
	"github.com/droverhq/drover/internal/worker/supervisor"
	"github.com/droverhq/drover/worker"
)

const (
	checkTimeout = 5 * time.Second
	loadInterval = 5 * time.Second
)

func failureOf(r supervisor.Result) error {
	if r.Due {
		return errors.New("it has not ended in time")
	}
	return errors.New(r.Failure)
}

// current returns the shards that a program works on, in order.
func (w *wrapper) current() []*worker.Shard {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.SortedFunc(maps.Keys(w.shards), func(a, b *worker.Shard) int { return cmp.Compare(a.ID(), b.ID()) })
}

// check runs a shell command on some shards, and returns its output.
func (w *wrapper) check(line string, shards []*worker.Shard) ([]byte, error) {
	var lease holder.Lease
	if len(shards) > 0 {
		lease, _ = holder.LeaseOf(shards[0])
	}
	result := <-w.supervisor.Run(supervisor.Program{
		Command: []string{"/bin/sh", "-c", line}, Env: w.env(lease.Shards), Input: listOf(shards), Capture: true,
	}, within(checkTimeout)).Done
	if result.Due || result.Failure != "" {
		return result.Output, failureOf(result)
	}
	return result.Output, nil
}

func (w *wrapper) checkHealth() error {
	if w.Health == "" {
		return nil
	}
	output, err := w.check(w.Health, w.current())
	if err == nil {
		return nil
	}
	if reason, _, _ := bytes.Cut(bytes.TrimSpace(output), []byte("\n")); len(reason) > 0 {
		return fmt.Errorf("the health command has failed: %w: %s", err, reason)
	}
	return fmt.Errorf("the health command has failed: %w", err)
}

// reportLoad runs the load command until ctx ends. While that fails, the load is unknown to the cluster.
func (w *wrapper) reportLoad(ctx context.Context, member *worker.Worker) {
	var metrics []string // all that it has printed since it last failed
	var measured map[shardMetric]bool
	var logged string
	for wait.For(ctx, loadInterval) == nil {
		shards := w.current()
		if len(shards) == 0 {
			continue
		}
		output, err := w.check(w.Load, shards)
		var values map[figure]float64
		if err == nil {
			values, metrics, err = parseLoad(output, metrics, isNamed(shards[0]))
		}
		if err != nil {
			holder.ForgetLoad(member)
			if err.Error() != logged {
				w.log.Error("the load command has failed, so the load is unknown", "error", err)
			}
			metrics, measured = nil, nil
			logged = err.Error()
			continue
		}
		logged = ""
		measured = setLoads(shards, metrics, values, measured)
	}
}

// shardMetric is a metric of one run of a shard.
type shardMetric struct {
	shard  *worker.Shard
	metric string
}

// setLoads sets the values that the command has printed, and returns what has been measured so far. A missing line
// stands for 0, but only after the shard's first one.
func setLoads(
	shards []*worker.Shard, metrics []string, values map[figure]float64, before map[shardMetric]bool,
) map[shardMetric]bool {
	measured := map[shardMetric]bool{}
	for _, s := range shards {
		for _, metric := range metrics {
			value, printed := values[figure{s.Name(), metric}]
			if printed || before[shardMetric{s, metric}] {
				s.SetLoad(metric, value)
				measured[shardMetric{s, metric}] = true
			}
		}
	}
	return measured
}

// figure names one value of a load.
type figure struct {
	shard  string // its name
	metric string
}

// cutLastWord splits off the last word of a text that has no surrounding space.
func cutLastWord(text string) (rest, word string) {
	rest = strings.TrimRightFunc(text, func(r rune) bool { return !unicode.IsSpace(r) })
	return strings.TrimSpace(rest), text[len(rest):]
}

// parseLoad adds up the lines "SHARD METRIC VALUE", and appends new metrics to the known ones. If the type is named,
// SHARD is a name, which may have spaces.
func parseLoad(output []byte, metrics []string, named bool) (map[figure]float64, []string, error) {
	values := map[figure]float64{}
	for line := range strings.Lines(strings.TrimPrefix(string(output), "\uFEFF")) {
		rest, last := cutLastWord(strings.TrimSpace(line))
		if last == "" {
			continue
		}
		var f figure
		var badShard error
		f.shard, f.metric = cutLastWord(rest)
		if !named {
			var id uint64
			id, badShard = strconv.ParseUint(f.shard, 10, 32)
			f.shard = strconv.FormatUint(id, 10)
		}
		value, badValue := strconv.ParseFloat(last, 64)
		values[f] += value
		inRange := value >= 0 && values[f] <= workerapi.MaxLoad // false for NaN
		if f.shard == "" || badShard != nil || badValue != nil || !inRange {
			return nil, nil, fmt.Errorf(`it has printed %.80q: want a shard, a metric and a value from 0 to 1e13, `+
				`such as "7 cost 2.5"`, strings.TrimSpace(line))
		}
		if !slices.Contains(metrics, f.metric) {
			metrics = append(metrics, f.metric)
		}
		if len(metrics) > workerapi.MaxMetrics {
			return nil, nil, fmt.Errorf("it has printed the metrics %.40q: want at most %d", metrics,
				workerapi.MaxMetrics)
		}
	}
	return values, metrics, nil
}
