//go:build linux

package fleet

import (
	"errors"
	"fmt"
	"net/http"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

const (
	unhealthyMessage = "node is unhealthy"
	healthyMessage   = "node is healthy again"
)

// A cluster of three recovers from partial faults without an operator, and loses no acknowledged write.
func TestHealth(t *testing.T) {
	need(t)
	// The scenarios mostly wait, and t.Parallel would run only one per processor.
	var scenarios sync.WaitGroup
	defer scenarios.Wait()
	for name, scenario := range map[string]func(*serviceCluster){
		"new-disks": replaceDisksInTurn, "cut-link": cutOneLink, "dead-service": killServices,
	} {
		scenarios.Go(func() { t.Run(name, func(t *testing.T) { runOnThreeNodes(t, scenario) }) })
	}
}

// runOnThreeNodes runs a scenario between two healthy states. The writes of the second one verify all earlier writes.
func runOnThreeNodes(t *testing.T, scenario func(*serviceCluster)) {
	c := newServiceCluster(t, 3, nil)
	diagnose := c.diagnostics()
	defer func() {
		if t.Failed() {
			diagnose()
		}
	}()
	c.awaitHealthy(patience, 1)
	scenario(c)
	c.awaitHealthy(patience, 0)
}

// Readiness alone is enough to pace a replacement of all disks. The cluster is idle meanwhile, because a write would
// reveal to an owner that its standby is empty.
func replaceDisksInTurn(c *serviceCluster) {
	c.load.paused.Store(true)
	defer c.load.paused.Store(false)
	for _, m := range c.nodes {
		m.replaceDisk(syscall.SIGTERM)
		c.eventually("all nodes are ready after "+m.name+" got a new disk", patience, c.allReady)
	}
}

// If two followers cannot reach each other, one leaves the load balancer and the other nodes serve all requests.
func cutOneLink(c *serviceCluster) {
	followers := c.except(c.leading(c.nodes))
	heal := faults["cut"](c, followers[0], followers[1])
	c.awaitAvailableDespite(followers...)
	c.eventually("a follower is not ready", patience, func() error {
		if followers[0].inPlay.Load() && followers[1].inPlay.Load() {
			return errors.New("both are ready")
		}
		return nil
	})
	c.eventually("no request waits for the cut link, even on the node that is not ready", patience, func() error {
		return errors.Join(c.answersOrRefuses(followers[0]), c.answersOrRefuses(followers[1]))
	})
	heal()
}

// answersOrRefuses writes to many entities through a node, and gives up long before the requests' own timeout.
func (c *serviceCluster) answersOrRefuses(via *machine) error {
	client := &http.Client{Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	for id := range 2 * healthShards {
		url := fmt.Sprintf("http://%s/entities/counter/other-%d?timeout=1m", via.at("8080"), id)
		var reply []int
		err := call(client, 5*time.Second, http.MethodPost, url,
			`{"write":{"number":1,"acknowledged":0,"padding":""}}`, &reply)
		if p, ok := errors.AsType[*problem](err); err != nil && (!ok || p.Status != http.StatusServiceUnavailable) {
			return err
		}
	}
	return nil
}

// A node loses its shards if its service dies, unless all nodes share that fault.
func killServices(c *serviceCluster) {
	heal := faults["dead-service"](c, c.nodes[0], nil)
	c.awaitAvailableDespite(c.nodes[0])
	heal()

	c.requireStable(recoveryBound, func() {
		for _, m := range c.nodes {
			kill(c.services[m])
		}
	}, c.allReady)
	for _, m := range c.nodes {
		c.startService(m)
	}
	for _, message := range []string{unhealthyMessage, healthyMessage} {
		assert.True(c.t, c.logged(message), "no node logged %q", message)
	}
}

// awaitAvailableDespite waits until one of the suspects is listed as unhealthy, and requests no longer fail.
func (c *serviceCluster) awaitAvailableDespite(suspects ...*machine) {
	c.t.Helper()
	c.eventually("the cluster is available during the fault", patience, func() error {
		if _, err := c.observe(2 * time.Second); err != nil {
			return err
		}
		unhealthy, err := c.leading(c.nodes).unhealthy()
		if err != nil {
			return err
		}
		for _, m := range suspects {
			if found := unhealthy[m.name]; len(found) > 0 && found[0].Cause != "" && found[0].Message != "" {
				return nil
			}
		}
		return fmt.Errorf("no faulty node has a condition with a cause and a message: %v", unhealthy)
	})
}
