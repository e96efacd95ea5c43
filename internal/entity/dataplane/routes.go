package dataplane

import (
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Routes is a snapshot of a type's map, for clients that send to owners directly. It is shared, and never changed.
type Routes struct {
	Shards  uint32
	Records session.Records            // empty until the node has a map of the type
	HTTP    map[sharding.NodeID]string // the advertised address of each member

	KeySeparator string

	// Workers says that it is a worker type. Then HTTP is nil, and Addresses has every worker's address, or "". Two
	// processes may have one name for a moment.
	Workers   bool
	Named     bool // its shards have names
	Addresses map[sharding.Member]string

	Revision uint64          // of the last update of the map that has changed the type; 0 until the node has it
	Outdated <-chan struct{} // closed when the map has advanced, for whatever type

	hosts *map[sharding.TypeName]bool // Plane.hosts, which is replaced whenever the map advances
}

// Routes returns the current snapshot. It is cheap enough for every request, because only the first call after a
// change of the map waits for the session. Errors: ErrNoType, ErrUnavailable.
func (p *Plane) Routes(t sharding.TypeName) (*Routes, error) {
	if p.shell(t) == nil && p.IsWorkerType(t) {
		return p.workerRoutes(t)
	}
	s, err := p.hostedRegion(t)
	if err != nil {
		return nil, err
	}
	if r := s.currentRoutes(); r != nil {
		return r, nil
	}
	r := &Routes{Shards: s.numShards(), HTTP: map[sharding.NodeID]string{}}
	r.KeySeparator = s.keySeparator()
	running := p.call(func() {
		r.hosts, r.Outdated, r.Revision = p.hosts.Load(), p.outdated, p.session.TypeRevision(t)
		if s.fits(p.session) {
			r.Shards, r.Records = p.session.NumShards(t), p.session.Routes(t)
		}
		for _, m := range p.session.Members() {
			r.HTTP[m.Member.Node] = m.Info.HTTP
		}
		s.routes.Store(r)
	})
	if !running {
		return nil, errStopping
	}
	return r, nil
}

// currentRoutes returns the snapshot, or nil if it is out of date.
func (s *shell) currentRoutes() *Routes {
	if r := s.routes.Load(); r != nil && r.hosts == s.p.hosts.Load() {
		return r
	}
	return nil
}

// owner returns the owner of a shard, or zero if none is known.
func (r *Routes) owner(shard sharding.ShardID) sharding.Member {
	if record := r.record(shard); record != nil {
		return record.Owner
	}
	return sharding.Member{}
}

func (r *Routes) record(shard sharding.ShardID) *protocol.ShardRecord {
	if len(r.Records) == 0 || uint32(shard) >= r.Shards {
		return nil
	}
	size := len(r.Records[0])
	return &r.Records[int(shard)/size][int(shard)%size]
}

// Locate returns the shared record of an entity's shard in the current Routes, or nil if there is none.
func (p *Plane) Locate(t sharding.TypeName, id string) *protocol.ShardRecord {
	r, err := p.Routes(t)
	if err != nil || r.Shards == 0 {
		return nil
	}
	return r.record(sharding.ShardOfEntity(id, r.KeySeparator, r.Shards))
}
