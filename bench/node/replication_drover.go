package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/droverhq/drover/sharding"
)

// defaultShards is the default number of shards of a type.
const defaultShards = 100

// droverCluster is three nodes with persistent counters. Callers are spread over the nodes and do not know the owners,
// so two of three writes are forwarded, as behind a load balancer.
type droverCluster struct {
	servers
	program string
	keys    []string // of the counter type
	nodes   []*daemon
	clients []target // by node
}

// droverEntrants returns the configurations that a binary supports. One without min_replicas has at most one standby.
func droverEntrants(label, program string) (all []*entrant, err error) {
	version, err := output(program, "version")
	if err != nil {
		return nil, err
	}
	version, _, _ = strings.Cut(version, "\n")
	example, err := output(program, "config", "example")
	if err != nil {
		return nil, err
	}
	hasMinimum := strings.Contains(example, "min_replicas")
	for standbys, ack := range []string{
		"fsync on the owner", "fsync on the owner and the standby", "fsync on the owner and both standbys",
	} {
		keys := []string{`persistence = "embedded"`, fmt.Sprint("standby = ", standbys)}
		minimum := 1
		if hasMinimum {
			minimum = min(standbys+1, 2)
			keys = append(keys, fmt.Sprint("min_replicas = ", minimum))
		} else if standbys > 1 {
			break
		}
		if standbys > 0 {
			ack += fmt.Sprintf(" while in sync; minimum %d", minimum)
		}
		all = append(all, &entrant{
			deployment: &droverCluster{program: program, keys: keys},
			name:       fmt.Sprintf("%s, standby %d", label, standbys),
			system:     label, standbys: standbys, version: version, ack: ack,
		})
	}
	return all, nil
}

func (c *droverCluster) start(dir string) error {
	founders, err := freeAddresses(clusterSize)
	if err != nil {
		return err
	}
	for i, gossip := range founders {
		d, err := newDaemon(c.program, dir, fmt.Sprint("n", i), gossip, founders, defaultShards, c.keys...)
		if err != nil {
			return err
		}
		client, _, _, err := startClient(settings{Address: d.http})
		if err != nil {
			return err
		}
		c.nodes, c.clients = append(c.nodes, d), append(c.clients, client)
		if err := c.launch(d.file+".log", c.program, "run", "--config", d.file); err != nil {
			return err
		}
	}
	return nil
}

func (c *droverCluster) write(caller, key int) error {
	return c.clients[caller%clusterSize].ask(caller, key)
}

func (c *droverCluster) healthy() error {
	var running, incomplete float64
	for i, d := range c.nodes {
		r, err := d.get("/readyz")
		if err == nil {
			_, err = body(r)
		}
		var m map[string]float64
		if err == nil {
			m, err = d.metrics()
		}
		if err != nil {
			return c.servers[i].explain(err)
		}
		running += m["drover_shards"]
		incomplete += m["drover_shards_without_standby"] + m["drover_migrations"]
	}
	if running != defaultShards || incomplete > 0 {
		return fmt.Errorf("%g of %d shards run, and %g replicas are missing or being copied",
			running, defaultShards, incomplete)
	}
	return nil
}

// victim selects the nodes in turn, so that three kills include the leader.
func (c *droverCluster) victim(n int) (victim, error) {
	owner, survivor := c.nodes[n%clusterSize], c.nodes[(n+1)%clusterSize]
	m, err := owner.metrics()
	if err != nil {
		return victim{}, err
	}
	id, err := counterOn(owner)
	write := func(ctx context.Context) error {
		url := "http://" + survivor.http + "/entities/counter/" + id
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(`{"add":1}`))
		if err != nil {
			return err
		}
		r, err := http.DefaultClient.Do(request)
		if err == nil {
			_, err = body(r)
		}
		return err
	}
	return victim{c.servers[n%clusterSize], m["drover_leader"] == 1, write}, err
}

// counterOn returns the ID of a counter that a node owns.
func counterOn(d *daemon) (string, error) {
	r, err := d.get("/cluster/shards?type=counter")
	if err != nil {
		return "", err
	}
	text, err := body(r)
	if err != nil {
		return "", err
	}
	var view struct {
		Shards []struct {
			Shard       sharding.ShardID
			Node, State string
		}
	}
	if err := json.Unmarshal(text, &view); err != nil {
		return "", err
	}
	for _, s := range view.Shards {
		if s.Node != d.name || s.State != "homed" {
			continue
		}
		for i := range most {
			if id := counterID(i); sharding.ShardOf(id, defaultShards) == s.Shard {
				return id, nil
			}
		}
	}
	return "", fmt.Errorf("node %s owns no shard", d.name)
}

// body reads and closes a response. Any status but 200 and 201 is an error.
func body(r *http.Response) ([]byte, error) {
	text, err := io.ReadAll(r.Body)
	if err == nil && r.StatusCode != http.StatusOK && r.StatusCode != http.StatusCreated {
		err = fmt.Errorf("%s: %s: %s", r.Request.URL.Path, r.Status, text)
	}
	return text, errors.Join(err, r.Body.Close())
}
