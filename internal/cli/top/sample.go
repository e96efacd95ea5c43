// Package top is the live picture of a cluster in a terminal. It asks a node over HTTP, and changes nothing.
//
// While the picture is shown, one goroutine takes samples and one reads keys. The caller's draws.
package top

import (
	"context"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/events"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/sharding"
)

const (
	patience   = 10 * time.Second
	mostEvents = 5
)

// Sample is a cluster at one moment.
type Sample struct {
	Time     time.Time             `json:"time"`
	Nodes    []Node                `json:"nodes"`
	Busiest  []spec.ShardLoadView  `json:"busiest"`
	Largest  []spec.ShardLoadView  `json:"largest"`
	Paused   bool                  `json:"paused"`
	Warnings []string              `json:"warnings"`
	Hottest  []spec.EntityLoadView `json:"hottest"` // empty without the admin token

	Workers []spec.WorkerTypeView `json:"workers,omitempty"`

	Types  []spec.TypeLoadView `json:"types"`
	Silent []sharding.NodeID   `json:"silent"` // are missing from Types and the following
	// These are empty without the admin token.
	SlowEntities       []spec.SlowEntityView       `json:"slowEntities"`
	LargeEntities      []spec.LargeEntityView      `json:"largeEntities"`
	BackloggedEntities []spec.BackloggedEntityView `json:"backloggedEntities"`

	events  []*events.Event // the latest, oldest first
	failure error           // why there is no newer sample
}

// Node is a member with its load.
type Node struct {
	spec.NodeLoadView
	State  spec.MemberState `json:"state"`
	Zone   string           `json:"zone"`
	Leader bool             `json:"leader"`
	Shards int              `json:"shards"`

	Conditions []spec.MemberCondition `json:"conditions,omitempty"`
}

// Take takes the sample that follows another one. Without a leader it has the members, and a warning.
func Take(ctx context.Context, c *client.Client, before Sample) (Sample, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	members, err := client.Get(ctx, c, spec.Members)
	if err != nil {
		return before, err
	}
	s := Sample{Time: time.Now(), Paused: members.Paused, Warnings: members.Warnings}

	load, err := client.Call(ctx, c, spec.Load, spec.LoadQuery{})
	if err != nil {
		s.Warnings = append(s.Warnings, err.Error())
	}
	s.Workers = load.Workers
	s.Busiest = append([]spec.ShardLoadView{}, load.Busiest...)
	s.Largest = append([]spec.ShardLoadView{}, load.Largest...)
	s.Hottest = []spec.EntityLoadView{}
	if err == nil {
		// It fails for the read token, which is no cause for a warning.
		hottest, _ := client.Call(ctx, c, spec.Hottest, spec.NodeRequest{})
		s.Hottest = append(s.Hottest, hottest.Entities...)
	}
	s.takeOverload(ctx, c)
	loads := map[sharding.NodeID]spec.NodeLoadView{}
	for _, l := range load.Nodes {
		loads[l.Node] = l
	}
	for _, m := range members.Members {
		n := Node{State: m.State, Zone: m.Zone, Leader: m.Leader, Shards: m.Shards, Conditions: m.Conditions}
		if m.State != spec.MemberFailed && m.State != spec.MemberLeft {
			n.NodeLoadView = loads[m.Name]
		}
		n.Node = m.Name
		s.Nodes = append(s.Nodes, n)
	}

	if s.events, err = latest(ctx, c, slices.Clone(before.events)); err != nil {
		s.Warnings = append(s.Warnings, err.Error())
	}
	return s, nil
}

// latest adds what has happened since the known events, and drops the oldest ones.
func latest(ctx context.Context, c *client.Client, known []*events.Event) ([]*events.Event, error) {
	var last events.ID
	if len(known) > 0 {
		last = known[len(known)-1].ID
	}
	stream, err := c.Events(ctx, last, false)
	if err != nil {
		return known, err
	}
	defer stream.Close()
	for {
		e, err := stream.Next()
		if e == nil || err != nil {
			return known[max(len(known)-mostEvents, 0):], err
		}
		known = append(known, e)
	}
}
