package cli

import (
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/base/trust"
	"github.com/droverhq/drover/internal/cluster/consensus"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/storage/pebblestore"
	"github.com/droverhq/drover/internal/strategy/modules"
	"github.com/droverhq/drover/strategies"
)

// An argument of --from is a data_dir, or a store in one. A data_dir has a store, a Raft log, or both.

func hasEntry(dir, name string) bool {
	_, err := os.Stat(filepath.Join(dir, name))
	return err == nil
}

// openStopped gives the stores that it has opened, also with an error.
func openStopped(dirs []string) (stores []*pebblestore.Stopped, _ error) {
	for _, dir := range dirs {
		dir = filepath.Clean(dir)
		if hasEntry(dir, pebblestore.DirName) {
			dir = filepath.Join(dir, pebblestore.DirName)
		} else if hasEntry(dir, datadir.RaftDir) {
			continue
		}
		if slices.ContainsFunc(stores, func(s *pebblestore.Stopped) bool { return s.Dir == dir }) {
			continue
		}
		store, err := pebblestore.OpenStopped(dir)
		if err != nil {
			return stores, err
		}
		stores = append(stores, store)
	}
	return stores, nil
}

// dataDirsOf returns the data_dir of each argument, once.
func dataDirsOf(args []string) (dirs []string) {
	for _, dir := range args {
		if !hasEntry(dir, pebblestore.DirName) && !hasEntry(dir, datadir.RaftDir) {
			dir = filepath.Join(dir, "..")
		}
		dirs = append(dirs, filepath.Clean(dir))
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

func readStoppedLogs(dataDirs []string) (logs []backup.StoppedLog) {
	for _, dir := range dataDirs {
		if hasEntry(dir, datadir.RaftDir) {
			state, damage := consensus.ReadStopped(filepath.Join(dir, datadir.RaftDir))
			logs = append(logs, backup.StoppedLog{Dir: dir, State: state, Damage: damage})
		}
	}
	return logs
}

// modulesIn takes each module from the first directory that has it intact, with the most signatures that one has.
func modulesIn(dataDirs []string) backup.ModuleSource {
	const modulesDir = "modules"
	return func(g backup.Strategy) (module []byte, signatures []trust.Signature, _ error) {
		if _, builtin := strategies.Module(g.Spec.Digest); builtin {
			return nil, nil, nil
		}
		for _, dir := range dataDirs {
			if !hasEntry(dir, modulesDir) { // Open would create it
				continue
			}
			store, err := modules.Open(filepath.Join(dir, modulesDir), nil)
			if err != nil {
				return nil, nil, err
			}
			if module == nil {
				module, _ = store.Get(g.Spec.Digest) // another node may have it
			}
			if found := store.Signatures(g.Spec.Digest); len(found) > len(signatures) {
				signatures = found
			}
		}
		if module == nil {
			return nil, signatures, errors.New("no data_dir has it")
		}
		return module, signatures, nil
	}
}
