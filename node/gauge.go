package node

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/internal/entity"
	"github.com/droverhq/drover/internal/entity/dataplane"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/proxy"
	"github.com/droverhq/drover/internal/storage/postgres"
	"github.com/droverhq/drover/sharding"
)

// gauge measures the load of what the process may use of its machine, the disk that holds its data_dir, and its shards
// in PostgreSQL. The embedded store measures its own.
type gauge struct {
	dir     string
	now     func() sharding.Instant
	machine sys.Machine
	at      time.Time
	cpu     time.Duration
	pool    *entity.Pool // has the saturation of each type
	proxies map[string]*proxy.Proxy
	failed  lastMinute // of the proxies' requests

	self       sharding.Member
	database   *postgres.Store // nil: no type has one
	inDatabase []sharding.TypeName
}

// lastMinute has the readings of a counter that began at 0.
type lastMinute struct {
	base   uint64 // the last reading before those
	times  []time.Time
	values []uint64
}

// rise takes a reading, and returns how much the counter has risen in about a minute.
func (m *lastMinute) rise(now time.Time, value uint64) uint64 {
	m.times, m.values = append(m.times, now), append(m.values, value)
	for now.Sub(m.times[0]) >= time.Minute {
		m.base, m.times, m.values = m.values[0], m.times[1:], m.values[1:]
	}
	return value - m.base
}

func newGauge(dir string, p *platform) *gauge {
	return &gauge{dir: dir, now: p.now, machine: p.machine, at: time.Now(), cpu: sys.ProcessorTime()}
}

func (g *gauge) watchDatabase(self sharding.Member, types []dataplane.Type) {
	g.self = self
	for i := range types {
		if store, is := types[i].Store.(*postgres.Store); is {
			g.database, g.inDatabase = store, append(g.inDatabase, types[i].Info.Type)
		}
	}
}

// follow takes the changed records of a type.
func (g *gauge) follow(t sharding.TypeName, records []protocol.ShardRecord) {
	if slices.Contains(g.inDatabase, t) {
		g.database.Follow(t, records, g.self)
	}
}

// measure fills in CPU, memory and disk, in thousandths of what the process may use, and the bytes free on the disk.
// It is called by one goroutine.
func (g *gauge) measure(l *protocol.NodeLoad) {
	now, cpu := time.Now(), sys.ProcessorTime()
	if elapsed := float64(now.Sub(g.at)) * g.machine.Processors(); elapsed > 0 && cpu >= g.cpu {
		v := min(uint64(1000*float64(cpu-g.cpu)/elapsed), 1000)
		l.CPU = &v
	}
	g.at, g.cpu = now, cpu
	if m, ok := g.machine.Memory(); ok {
		v := min(uint64(1000*float64(m.Used)/float64(m.Total)), 1000)
		l.Mem = &v
	}
	if disk, ok := sys.DiskOf(g.dir); ok {
		used := uint64(1000 * float64(disk.Used) / float64(disk.Total))
		l.Disk, l.DiskFree = &used, &disk.Free
	}
	var failed uint64
	for _, p := range g.proxies {
		stats := p.Stats()
		l.Connections, failed = l.Connections+uint64(stats.Server), failed+stats.Failed()
	}
	l.FailedRequests = g.failed.rise(now, failed)
	if g.pool != nil {
		l.Types = g.pool.TakeSaturation()
	}
	if g.database != nil {
		g.database.Measure(l, g.now())
	}
}
