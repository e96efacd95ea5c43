package cli

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
)

// parseLoadFlag reads the parts of --load.
func parseLoadFlag(parts []string) (spec.DeclaredLoad, error) {
	load := spec.DeclaredLoad{}
	for _, part := range parts {
		metric, text, _ := strings.Cut(strings.TrimSpace(part), "=")
		value, err := strconv.ParseFloat(text, 64)
		if err != nil {
			return nil, command.UsageError(fmt.Errorf("--load has %.80q, which is not METRIC=NUMBER", part),
				"write it like --load heap_mb=300,cpu=0.25")
		}
		if _, repeated := load[metric]; repeated {
			return nil, command.UsageError(fmt.Errorf("--load has the metric %.64q twice", metric), "keep one")
		}
		load[metric] = value
	}
	return load, nil
}

// checkDeclaredLoad returns the error with which the leader would refuse the load of a step. A sync must find that
// before its first edit.
func checkDeclaredLoad(list spec.NamesView, s syncStep) error {
	if len(s.new.Load) == 0 {
		return nil
	}
	if !list.AcceptsLoad {
		return fmt.Errorf("%q declares its load, which the cluster's version cannot store: upgrade all nodes, and "+
			"run drover cluster upgrade", s.new.Name)
	}
	return s.new.Shard().CheckMetrics(list.Type, list.Metrics, s.old.Shard().Load)
}
