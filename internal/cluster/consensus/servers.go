package consensus

import (
	"context"

	"github.com/droverhq/drover/sharding"
)

// Servers returns the servers in raft's configuration, including non-voters.
func (p *Plane) Servers() ([]sharding.Incarnation, error) {
	servers, err := p.latestServers()
	out := make([]sharding.Incarnation, len(servers))
	for i, s := range servers {
		out[i] = s.ID
	}
	return out, err
}

// WithServers calls f with the result of Servers, and prevents this server from changing the configuration until f
// returns.
func (p *Plane) WithServers(ctx context.Context, f func(servers []sharding.Incarnation) error) error {
	done, err := p.lockConfiguration(ctx)
	if err != nil {
		return err
	}
	defer done()
	servers, err := p.Servers()
	if err != nil {
		return err
	}
	return f(servers)
}

// VoterIDs returns the voters in raft's configuration.
func (p *Plane) VoterIDs() ([]sharding.Incarnation, error) {
	servers, err := p.latestServers()
	var out []sharding.Incarnation
	for _, s := range servers {
		if s.Voter {
			out = append(out, s.ID)
		}
	}
	return out, err
}
