package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	goclient "github.com/droverhq/drover/client"
)

// defaultShards is the default number of shards of a type.
const defaultShards = 100

// droverCluster is three nodes with persistent counters. Callers over plain HTTP are spread over the nodes and do not
// know the owners, so two of three writes are forwarded, as behind a load balancer. The Go client sends to the owners.
type droverCluster struct {
	servers
	workload
	program string
	shards  int
	config  []string // of the counter type
	entity  string   // the lines that define it, if it is neither a counter nor a value
	others  int      // shards of the other types that config defines
	nodes   []*daemon
	plain   []*connections   // by node
	options *goclient.Config // nil: plain HTTP
	client  *goclient.Client
}

// droverEntrants returns the configurations that a binary supports. One without min_replicas has at most one standby.
func droverEntrants(label, program string, w workload) (all []*entrant, err error) {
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
			deployment: &droverCluster{workload: w, program: program, shards: defaultShards, config: keys},
			name:       fmt.Sprintf("%s, standby %d", label, standbys),
			system:     label, standbys: standbys, version: version, ack: ack,
		})
	}
	last := all[len(all)-1]
	for _, name := range []string{"Go client", "Go client with keys"} {
		e, c := *last, *last.deployment.(*droverCluster)
		c.options = &goclient.Config{DisableAutoKeys: name == "Go client"}
		e.deployment, e.name = &c, e.name+", "+name
		all = append(all, &e)
	}
	return all, nil
}

func (c *droverCluster) start(dir string) error {
	founders, err := freeAddresses(clusterSize)
	if err != nil {
		return err
	}
	entity := builtInEntity
	if c.size > 0 {
		entity = `entity = "kv"`
	}
	entity = cmp.Or(c.entity, entity)
	var addresses []string
	for i, gossip := range founders {
		d, err := newDaemonOf(entity, c.program, dir, fmt.Sprint("n", i), gossip, founders, c.shards, c.config...)
		if err != nil {
			return err
		}
		c.nodes, c.plain = append(c.nodes, d), append(c.plain, &connections{address: d.http})
		addresses = append(addresses, d.http)
		listens := []string{gossip, d.transport, d.http}
		if err := c.launchAt(listens, d.file+".log", c.program, "run", "--config", d.file); err != nil {
			return err
		}
	}
	if c.options != nil {
		c.options.Addresses = addresses
		c.client, err = goclient.New(*c.options)
	}
	return err
}

func (c *droverCluster) stop() {
	if c.client != nil {
		_ = c.client.Close() // no call is in flight
	}
	c.servers.stop()
}

// reconnect gives callers over plain HTTP new connections, because a node closes idle ones.
func (c *droverCluster) reconnect(callers int) (err error) {
	for _, node := range c.plain {
		err = errors.Join(err, node.reconnect(0))
	}
	for caller := 0; caller < callers && c.client == nil && err == nil; caller++ {
		_, err = c.plain[caller%clusterSize].of(caller)
	}
	return err
}

func (c *droverCluster) message() string {
	if c.size == 0 {
		return addMessage
	}
	if c.replace {
		return `{"replace":"` + c.value() + `"}`
	}
	return `{"put":"` + c.value() + `"}`
}

func (c *droverCluster) write(caller, key int) error {
	return c.call(caller, counterID(key), c.message())
}
func (c *droverCluster) read(caller, key int) error {
	return c.call(caller, counterID(key), `{"get":true}`)
}

func (c *droverCluster) call(caller int, id, message string) error {
	if c.client != nil {
		return c.client.Call(context.Background(), "counter", id, json.RawMessage(message), nil)
	}
	conn, err := c.plain[caller%clusterSize].of(caller)
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintf(conn, "POST /entities/counter/%s HTTP/1.1\r\nHost: 127.0.0.1\r\n"+
		"Content-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", id, len(message), message); err != nil {
		return err
	}
	return conn.answer()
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
		incomplete += m["drover_shards_without_standby"] + m["drover_shards_under_replicated"] +
			m["drover_replicas_recovering"] + m["drover_migrations"]
	}
	if int(running) != c.shards+c.others || incomplete > 0 {
		return fmt.Errorf("%g of %d shards run, and %g replicas are missing or being copied",
			running, c.shards+c.others, incomplete)
	}
	return nil
}

// body reads and closes a response. Any status but 200 and 201 is an error.
func body(r *http.Response) ([]byte, error) {
	text, err := io.ReadAll(r.Body)
	if err == nil && r.StatusCode != http.StatusOK && r.StatusCode != http.StatusCreated {
		err = fmt.Errorf("%s: %s: %s", r.Request.URL.Path, r.Status, text)
	}
	return text, errors.Join(err, r.Body.Close())
}

// usesClient reports whether the entrant differs from another one only in that it is called through the Go client.
func (e *entrant) usesClient() bool {
	c, is := e.deployment.(*droverCluster)
	return is && c.options != nil
}
