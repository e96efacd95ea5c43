package dataplane

import (
	"fmt"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A worker type has no region, because nodes pass no messages to workers. Nodes only know its map.

// errWorkerType is the error of a message to a worker type.
func errWorkerType(t sharding.TypeName) error {
	return fmt.Errorf("%w: %w", sharding.ErrNoType, &problem.Error{
		Kind:   problem.UnknownType,
		Detail: fmt.Sprintf("%s is a worker type, so it has no entities", t),
		Hint:   fmt.Sprintf("find the owner of a key with GET /cluster/map/%s, and call that worker", t),
	})
}

// workerTypes has the worker types of one version of the map.
type workerTypes struct {
	hosts *map[sharding.TypeName]bool // as in Routes
	all   map[sharding.TypeName]bool  // has every type
}

// IsWorkerType reports whether this node's map has a type as a worker type. Only the first call after a change of the
// map waits for the session.
func (p *Plane) IsWorkerType(t sharding.TypeName) bool { return p.currentWorkerTypes().all[t] }

func (p *Plane) currentWorkerTypes() *workerTypes {
	known := p.workerTypes.Load()
	if known != nil && known.hosts == p.hosts.Load() {
		return known
	}
	known = &workerTypes{all: map[sharding.TypeName]bool{}}
	p.call(func() {
		known.hosts = p.hosts.Load()
		for _, t := range p.session.Types() {
			known.all[t] = p.session.IsWorkerType(t)
		}
		p.workerTypes.Store(known)
	})
	return known
}

// CheckWorkerType returns the problem of a worker that names a type, or nil.
func (p *Plane) CheckWorkerType(t sharding.TypeName) error {
	known := p.currentWorkerTypes()
	isWorkerType, exists := known.all[t]
	name := problem.Quote(string(t))
	switch {
	case isWorkerType:
		return nil
	case exists:
		return &problem.Error{
			Kind: problem.BadRequest, Detail: "type " + name + " is not a worker type",
			Hint: `name a type that has entity = "worker"`,
		}
	case known.hosts == nil || p.active.Load() == 0:
		return &problem.Error{Kind: problem.Unavailable, Detail: "this node has not joined its cluster yet"}
	}
	return &problem.Error{
		Kind: problem.UnknownType, Detail: "the cluster has no type " + name,
		Hint: `check the name, or add a [[type]] with entity = "worker" to node.toml`,
	}
}

// Workers returns the workers of a type as this node's map has them, in order.
func (p *Plane) Workers(t sharding.TypeName) (workers []protocol.WorkerRecord) {
	p.call(func() { workers, _ = p.session.Workers(t) })
	return workers
}

// workerRoutes is Routes for a worker type.
func (p *Plane) workerRoutes(t sharding.TypeName) (*Routes, error) {
	cached, _ := p.routesOfWorkers.Load(t)
	last, _ := cached.(*Routes)
	if last != nil && last.hosts == p.hosts.Load() {
		return last, nil
	}
	r := &Routes{}
	running := p.call(func() {
		if last != nil && last.Revision == p.session.TypeRevision(t) {
			*r = *last
		} else {
			workers, _ := p.session.Workers(t)
			r.Shards, r.Records, r.Revision = p.session.NumShards(t), p.session.Snapshot(t), p.session.TypeRevision(t)
			r.Workers, r.Addresses = true, make(map[sharding.Member]string, len(workers))
			r.Named = p.session.IsNamed(t)
			for _, w := range workers {
				r.Addresses[w.Member] = w.Address
			}
		}
		r.hosts, r.Outdated = p.hosts.Load(), p.outdated
		p.routesOfWorkers.Store(t, r)
	})
	switch {
	case !running:
		return nil, errStopping
	case r.Shards == 0: // it has just been dropped
		return nil, fmt.Errorf("%w: %s", sharding.ErrNoType, t)
	}
	return r, nil
}
