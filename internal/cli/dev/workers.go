package dev

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/service/launch"
)

const (
	maxWorkers = 100
	// workerStopTimeout is how long workers get to leave. The shards of one that is killed wait for its lease.
	workerStopTimeout = 5 * time.Second
)

// workerStarts are the commands that run the workers of generated projects, with a file that tells their language.
var workerStarts = []struct{ file, line string }{
	{"worker.py", "python3 worker.py"}, {"worker.go", "go run ."}, {"src/worker.ts", "npm start -s"},
	{"worker.sh", "./worker.sh"},
}

// findWorker sets the command of the project's workers, if it has any, and makes their types wait for all of them.
func (s *session) findWorker() error {
	home := filepath.Dir(s.config)
	types := slices.DeleteFunc(slices.Clone(s.types), func(t config.Type) bool {
		return t.Entity != config.EntityWorker
	})
	if len(types) == 0 && s.worker != "" {
		return command.UsageError(errors.New(`--worker needs a type with entity = "worker"`), "add one to "+s.config)
	}
	for _, start := range workerStarts {
		if s.worker == "" && len(types) > 0 && exists(home, start.file) {
			s.worker = start.line
		}
	}
	for _, t := range types {
		if s.worker != "" && t.Worker.Expect == 0 {
			s.common = append(s.common, settingOf(t, "worker.expect", fmt.Sprint(s.workerCount)))
		}
	}
	return nil
}

// workerTask stands for the workers, whose sources are those beside the configuration.
func (s *session) workerTask() task { return task{filepath.Dir(s.config), s.worker} }

// restartWorkers starts the workers w1, w2 and so on, unless they have the present sources.
func (s *session) restartWorkers(ctx context.Context) error {
	t := s.workerTask()
	digests, err := s.scan()
	if was, started := s.built[t]; s.worker == "" || err != nil || started && was == digests[t] {
		return err
	}
	s.built[t] = digests[t]
	s.stopWorkers(ctx)
	if err := s.install(ctx, t); err != nil {
		s.console.say("%v", err)
		return nil
	}
	var addresses []string
	for node := range s.nodes {
		addresses = append(addresses, loopback(s.port+node))
	}
	wanted, cancel := context.WithCancel(ctx)
	s.unwatchWorkers = cancel
	for i := range s.workerCount {
		name := fmt.Sprint("w", i+1)
		c := s.shell(t, name)
		c.Env = append(c.Env, "DROVER_WORKER="+name, "DROVER_ADDRESS="+strings.Join(addresses, ","))
		p, err := launch.Spawn(c)
		if err != nil {
			return err
		}
		s.workers = append(s.workers, p)
		s.console.say("worker %s: kill it with kill -9 -%d", name, p.PID())
		go func() {
			err := p.Wait(wanted)
			if wanted.Err() == nil {
				s.console.say("worker %s ended (%s); the next edit starts it again", name, outcome(err))
				p.Stop()
			}
		}()
	}
	return nil
}

// stopWorkers lets the workers leave, and kills those that still run when ctx or the timeout ends.
func (s *session) stopWorkers(ctx context.Context) {
	if len(s.workers) == 0 {
		return
	}
	s.unwatchWorkers()
	ctx, cancel := context.WithTimeout(ctx, workerStopTimeout)
	defer cancel()
	for _, p := range s.workers {
		p.Interrupt()
	}
	for _, p := range s.workers {
		_ = p.Wait(ctx) // it has said why it failed
		p.Stop()
	}
	s.workers = nil
}
