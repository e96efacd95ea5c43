package admin

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const callFileHistory = "file-history/1" // nothing → datadir.History

const (
	filePollInterval = 250 * time.Millisecond
	// A change that has failed is tried again after firstFileRetry, and then ever more seldom.
	firstFileRetry   = time.Second
	longestFileRetry = 15 * time.Second
	// historyRetries is how often a node that does not answer is asked again. It must not block an edit for good.
	historyRetries = 4
	// fileChangeTimeout bounds one attempt. The swap of a service takes longest.
	fileChangeTimeout = 2 * time.Minute
)

// fileSection is a group of keys in node.toml that the cluster stores.
type fileSection interface {
	// name is the prefix of the keys' names, and identifies the section in the previous configuration.
	name() string
	// values returns those of the file. A default is "", so that a release with another one changes no file.
	values() datadir.Values
	// current returns the cluster's value of a key.
	current(ctx context.Context, key string) (string, error)
	// apply gives the cluster the file's value of a key, as an operator would without --force.
	apply(ctx context.Context, key string) error
}

// fileChanges applies the keys of this node's file that differ from its previous file; see datadir.PreviousConfig.
// Package swap does the same for strategies.
type fileChanges struct {
	fanOut
	previous *datadir.PreviousConfig
	// sections returns those of a configuration.
	sections func(*config.Config) []fileSection
	file     func() *config.Config
	regions  func() []protocol.RegionInfo
	accepted func() bool
	shardMap ShardMap
	log      *slog.Logger

	retries map[string]fileRetry           // by the key's full name; run owns it
	counts  map[sharding.TypeName][]uint32 // see datadir.FixedKeys.Shards; run owns it

	mu       sync.Mutex
	refusals map[string]string // the warning about each refused key, by its full name
}

// fileRetry says when a key that has failed is due again.
type fileRetry struct {
	at      time.Time
	backoff time.Duration
}

func newFileChanges(c Config, settings *settingsAPI) *fileChanges {
	a := &fileChanges{
		fanOut:   newFanOut(c),
		previous: c.Previous, file: c.Reloaded, regions: c.Regions, accepted: c.Accepted, shardMap: c.ShardMap,
		log: c.Logger, counts: map[sharding.TypeName][]uint32{}, refusals: map[string]string{},
	}
	a.sections = func(file *config.Config) []fileSection {
		return fileSections(settings, c.ServiceFiles, file, c.Regions())
	}
	c.Mux.Handle(callFileHistory, func(context.Context, transport.Peer, []byte) ([]byte, error) {
		return cbor.Marshal(a.previous.History())
	})
	for _, s := range a.sections(a.file()) {
		a.previous.Begin(s.name(), s.values())
	}
	return a
}

// run applies changes until ctx ends. It waits until the cluster has accepted the node, so that a file with which the
// node cannot start changes nothing.
func (a *fileChanges) run(ctx context.Context) {
	var file *config.Config
	var sections []fileSection
	for wait.For(ctx, filePollInterval) == nil {
		if !a.accepted() {
			continue
		}
		if next := a.file(); next != file {
			file, sections = next, a.sections(next)
			a.retries = map[string]fileRetry{}
			a.clearRefusals() // those that still hold return with the next attempts
			for _, s := range sections {
				a.previous.Update(s.name(), s.values())
			}
		}
		a.recordFixedKeys(file)
		for _, s := range sections {
			a.applyPending(ctx, s)
		}
	}
}

// applyPending tries the keys of a section that are due.
func (a *fileChanges) applyPending(ctx context.Context, s fileSection) {
	for _, key := range a.previous.Pending(s.name()) {
		name := s.name() + "." + key
		retry := a.retries[name]
		if time.Now().Before(retry.at) {
			continue
		}
		err := a.attempt(ctx, s, key)
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			a.previous.Done(s.name(), key)
			a.setRefusal(name, "")
			continue
		}
		if isRefusal(err) || retry.backoff == longestFileRetry {
			a.setRefusal(name, refusalText(name, err))
		}
		retry.backoff = min(max(2*retry.backoff, firstFileRetry), longestFileRetry)
		retry.at = time.Now().Add(retry.backoff)
		a.retries[name] = retry
	}
}

// attempt returns nil once a key is no longer pending.
func (a *fileChanges) attempt(ctx context.Context, s fileSection, key string) error {
	ctx, cancel := context.WithTimeout(ctx, fileChangeTimeout)
	defer cancel()
	name := s.name() + "." + key
	current, err := s.current(ctx, key)
	if err != nil {
		return err
	}
	isAdopted := current != "" && current == s.values()[key] // from a registration, which drains no node
	if !isAdopted && a.previous.Superseded(s.name(), current, key) {
		a.log.Info("the cluster has got another value since it refused the one in node.toml; this node stops "+
			"proposing that", "event", "setting_file_superseded", "key", name)
		return nil
	}
	if a.previous.SkipIfApplied(a.histories(ctx), s.name(), key) {
		a.log.Info("another node has already applied this edit of node.toml", "event", "setting_file_skipped",
			"key", name)
		return nil
	}
	err = s.apply(ctx, key)
	if isRefusal(err) {
		a.previous.Refused(s.name(), current, key)
	}
	if err == nil {
		a.log.Info("a changed key of node.toml is now in force", "event", "setting_file_applied", "key", name)
	}
	return err
}

// histories returns those of the running nodes that answer. This node's own is among them, and has no pending value.
func (a *fileChanges) histories(ctx context.Context) []datadir.History {
	all, silent := queryNodes[datadir.History](ctx, a.fanOut, callFileHistory)
	for retry := 0; len(silent) > 0 && retry < historyRetries && ctx.Err() == nil; retry++ {
		all, silent = queryNodes[datadir.History](ctx, a.fanOut, callFileHistory)
	}
	return all
}

// isRefusal reports whether the cluster has judged a change, and has not taken it.
func isRefusal(err error) bool {
	p, is := errors.AsType[*problem.Error](err)
	return is && p.Kind != problem.Unavailable && p.Kind != problem.UnknownOutcome
}

func refusalText(name string, err error) string {
	return fmt.Sprintf("%s has changed in node.toml, but cannot be applied: %s. This node keeps trying, until the "+
		"file or the cluster's value changes", name, problem.Detail(err))
}

// setRefusal replaces the warning about a key, and logs it if it is new. An empty text removes it.
func (a *fileChanges) setRefusal(name, text string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if text == "" {
		delete(a.refusals, name)
		return
	}
	if a.refusals[name] != text {
		a.log.Error(text, "event", "setting_file_refused", "key", name)
	}
	a.refusals[name] = text
}

func (a *fileChanges) clearRefusals() {
	a.mu.Lock()
	defer a.mu.Unlock()
	clear(a.refusals)
}

// warnings returns those of /readyz.
func (a *fileChanges) warnings() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Sorted(maps.Values(a.refusals))
}

// recordFixedKeys tells drover config check which edits the next start would refuse.
func (a *fileChanges) recordFixedKeys(file *config.Config) {
	all := map[sharding.TypeName]datadir.FixedKeys{}
	for _, g := range a.regions() {
		t, _ := file.Type(string(g.Type))
		fixed := datadir.FixedKeys{KeySeparator: g.KeySeparator, Workers: g.Workers != nil, Named: t.Worker.Named}
		if g.Hosts {
			fixed.Persistence = g.Persistence
		}
		if !fixed.Named {
			fixed.Shards = a.shardCounts(g.Type, uint32(t.Shards))
		}
		all[g.Type] = fixed
	}
	a.previous.SetFixed(all)
}

// shardCounts returns the numbers of shards that this process has known a type to have, the present one last.
func (a *fileChanges) shardCounts(t sharding.TypeName, inFile uint32) []uint32 {
	counts := a.counts[t]
	if counts == nil {
		counts = []uint32{inFile}
	}
	present, err := a.shardMap.NumShards(t)
	if err == nil && present != counts[len(counts)-1] {
		earlier := slices.DeleteFunc(slices.Clone(counts), func(n uint32) bool { return n == present })
		counts = append(earlier, present)
	}
	a.counts[t] = counts
	return counts
}
