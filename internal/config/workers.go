package config

import (
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/base/tomldoc"
)

// EntityWorker is the entity of a type whose shards are owned by the user's own processes, unless the program has a
// kind of that name.
const EntityWorker = "worker"

// Worker is [type.worker].
type Worker struct {
	Lease     time.Duration
	Timeout   time.Duration
	Expect    int
	MaxShards int
	StartRate string // such as "5/s"; empty: no limit
	KeepFor   time.Duration

	Named          bool
	PrepareTimeout time.Duration
}

const maxWorkers, maxWorkerShards = 4096, 20_000

// maxNames is the default of shards for a named type.
const maxNames = 100_000

func defaultWorker() Worker {
	return Worker{
		Lease: 10 * time.Second, Timeout: 30 * time.Second, MaxShards: maxWorkerShards,
		PrepareTimeout: 5 * time.Minute,
	}
}

// workerKeys are part of the keys of [[type]], like serviceKeys.
var workerKeys = []key{
	{name: "worker.named", field: func(c *Config, i int) any { return &c.Types[i].Worker.Named }, example: "false",
		doc: "The shards are a list of names that you edit, each with its data and its rule. `shards` is then the " +
			"most names, by default 100000. It cannot change once the type exists."},
	{name: "worker.lease", field: func(c *Config, i int) any { return &c.Types[i].Worker.Lease },
		example: `"10s"`, min: int64(time.Second), max: int64(time.Hour),
		doc: "How long a worker holds its shards without a renewal. Those of a dead worker move after 1.1 leases. " +
			"Below 10s, a change of leader can stop shards. A change applies to workers that join later. " +
			"Range: 1s to 1h."},
	{name: "worker.timeout", field: func(c *Config, i int) any { return &c.Types[i].Worker.Timeout },
		example: `"30s"`, min: int64(time.Second), max: int64(day),
		doc: "How long a shard may take to start or to stop, before it is taken from its worker. Range: 1s to 24h."},
	{name: "worker.prepare_timeout", field: func(c *Config, i int) any { return &c.Types[i].Worker.PrepareTimeout },
		example: `"5m"`, min: int64(time.Second), max: int64(day),
		doc: "How long a worker that prepares shards may take to load one, before or after it gets it. " +
			"Range: 1s to 24h."},
	{name: "worker.expect", field: func(c *Config, i int) any { return &c.Types[i].Worker.Expect },
		example: "0", max: maxWorkers,
		doc: "While no shard has an owner, wait for this many workers, until none has arrived for a minute. " +
			"Range: 0 to 4096."},
	{name: "worker.max_shards", field: func(c *Config, i int) any { return &c.Types[i].Worker.MaxShards },
		example: "20_000", min: 1, max: maxWorkerShards,
		doc: "A worker with this many shards gets no more, even if some then have no owner. Range: 1 to 20000."},
	{name: "worker.start_rate", field: func(c *Config, i int) any { return &c.Types[i].Worker.StartRate },
		example: `""`,
		doc: "The most shards that start, on all workers together, such as \"5/s\", \"10/m\" or \"1/h\". " +
			"Empty means no limit."},
	{name: "worker.keep_for", field: func(c *Config, i int) any { return &c.Types[i].Worker.KeepFor },
		example: `"0s"`, max: int64(time.Hour),
		doc: "How long the shards of a worker that has left wait for a new process of the same name. They have no " +
			"owner meanwhile. Range: 0s to 1h."},
}

func (k key) ofWorkers() bool { return strings.HasPrefix(k.name, "worker.") }

// isWorkerKey reports whether a path is that of a worker type, and [type.worker] has a key of a name.
func (l *loader) isWorkerKey(path, name string) bool {
	for i := range l.config.Types {
		if path == tomldoc.Index("type", i) && l.config.Types[i].Entity == EntityWorker {
			return slices.ContainsFunc(workerKeys, func(k key) bool { return k.name == "worker."+name })
		}
	}
	return false
}

// IsWorker reports whether an entity makes a worker type in a program that has these kinds.
func IsWorker(entity string, kinds []string) bool {
	return entity == EntityWorker && !slices.Contains(kinds, entity)
}

var startRate = regexp.MustCompile(`^(\d{1,6}(?:\.\d{1,3})?) ?/ ?([smh])$`)

// StartInterval returns the time between two starts at a rate. It is 0 if the rate is empty or invalid.
func StartInterval(rate string) time.Duration {
	m := startRate.FindStringSubmatch(rate)
	if m == nil {
		return 0
	}
	count, _ := strconv.ParseFloat(m[1], 64)
	unit, _ := time.ParseDuration("1" + m[2])
	if count == 0 {
		return 0
	}
	return time.Duration(math.Ceil(float64(unit) / count))
}

// workers checks [type.worker], and refuses the keys that need entities.
func (k *checks) workers(i int, kinds []string) {
	t, path := &k.c.Types[i], tomldoc.Index("type", i)
	if !IsWorker(t.Entity, kinds) {
		k.unset(i, workerKeys, `applies only to the built-in entity = "worker": leave it out`)
		return
	}
	for _, key := range workerKeys {
		k.key(key, path+"."+key.name, key.field(k.c, i))
	}
	if rate := t.Worker.StartRate; rate != "" && StartInterval(rate) == 0 {
		k.add(path+".worker.start_rate", `%s is not a rate above 0 (want one such as "5/s", "10/m" or "1/h")`,
			tomldoc.QuoteText(rate))
	}
	standard := DefaultType()
	k.inapplicable(path, `does not apply to entity = "worker", which has no entities: leave it out`, map[string]bool{
		"persistence": t.stores(), "history": t.History > 0, "remember": t.Remember, "backup.to": t.Backup.To != "",
		"indexes": len(t.Indexes) > 0, "feeds": len(t.Feeds) > 0, "standby": t.Standby > 0, "url": t.URL != "",
		"min_replicas": t.MinReplicas > 1, "key_separator": t.KeySeparator != "", "colocate_with": t.ColocateWith != "",
		"idle_timeout": t.IdleTimeout != standard.IdleTimeout, "max_entities": t.MaxEntities != standard.MaxEntities,
		"shard_idle_timeout": t.ShardIdleTimeout != standard.ShardIdleTimeout && t.ShardIdleTimeout != 0,
	})
	k.inapplicable(path, `does not apply to entity = "worker": give the workers tags, and set require`,
		map[string]bool{"role": t.Role != "" && t.Role != standard.Role})
	k.inapplicable(path, `does not apply to entity = "worker", since workers send their load: leave it out`,
		map[string]bool{"load.url": t.Load.URL != ""})
}

// defaultWorkerTypes gives builtin:leastshard to the worker types of the file that name no strategy. Under
// builtin:hash, each worker that comes or goes would move most shards. It also sets the limit of a named type.
func (l *loader) defaultWorkerTypes(given []Type, kinds []string) {
	for i := range l.config.Types {
		t, path := &l.config.Types[i], tomldoc.Index("type", i)
		if !IsWorker(t.Entity, kinds) || slices.ContainsFunc(given, func(g Type) bool { return g.Name == t.Name }) {
			continue
		}
		if _, set := l.set[path+".strategy"]; !set {
			t.Strategy = "builtin:leastshard"
		}
		if _, set := l.set[path+".shards"]; !set && t.Worker.Named {
			t.Shards = maxNames
		}
	}
}
