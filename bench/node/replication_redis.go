package main

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
)

// redisCluster is a Redis or Valkey primary with its replicas. Each caller has a connection, and pipelines the
// commands of a write, so that it takes one round trip.
//
// With replicas, WAIT precedes WAITAOF. Each makes the primary ask the replicas for their offsets once, and a replica
// replies before it calls fsync. WAITAOF alone would therefore wait for the replica's periodic report, up to a second.
type redisCluster struct {
	servers
	connections
	workload
	program  string
	replicas int
	waits    []byte // the commands that follow each write
}

func redisEntrants(w workload) (all []*entrant, err error) {
	system, program := "Redis", "redis-server"
	if _, err := exec.LookPath(program); err != nil {
		if _, other := exec.LookPath("valkey-server"); other != nil {
			return nil, leftOut(system, "redis-server", err)
		}
		system, program = "Valkey", "valkey-server"
	}
	text, err := output(program, "--version")
	if err != nil {
		return nil, leftOut(system, program, err)
	}
	var major, minor int
	version := regexp.MustCompile(`\d+\.\d+\.\d+`).FindString(text)
	if _, err := fmt.Sscanf(version, "%d.%d", &major, &minor); err != nil || major*100+minor < 702 {
		return nil, leftOut(system, program, fmt.Errorf("WAITAOF needs version 7.2, found %q", version))
	}
	for replicas, ack := range []string{
		"fsync on the primary", "fsync on the primary and the replica", "fsync on the primary and both replicas",
	} {
		all = append(all, &entrant{
			deployment: &redisCluster{workload: w, program: program, replicas: replicas},
			name:       fmt.Sprintf("%s, replicas %d", system, replicas),
			system:     system, standbys: replicas, version: version,
			ack: fmt.Sprintf("%s (`WAITAOF 1 %d 0`)", ack, replicas),
		})
	}
	return all, nil
}

func (c *redisCluster) start(dir string) error {
	addresses, err := freeAddresses(1 + c.replicas)
	if err != nil {
		return err
	}
	c.connect(addresses[0])
	var replicaOf []string
	for i, address := range addresses {
		host, port, err := net.SplitHostPort(address)
		if err != nil {
			return err
		}
		own := filepath.Join(dir, strconv.Itoa(i))
		if err := os.Mkdir(own, 0o700); err != nil {
			return err
		}
		args := []string{
			c.program, "--bind", host, "--port", port, "--dir", own, "--save", "",
			"--appendonly", "yes", "--appendfsync", "always", "--repl-diskless-sync-delay", "0",
		}
		if err := c.launch(own+".log", append(args, replicaOf...)...); err != nil {
			return err
		}
		if i == 0 {
			replicaOf = []string{"--replicaof", host, port}
		}
	}
	return nil
}

func (c *redisCluster) connect(primary string) {
	c.address = primary
	if c.replicas > 0 {
		c.waits = fmt.Appendf(nil, "*3\r\n$4\r\nWAIT\r\n$1\r\n%d\r\n$1\r\n0\r\n", c.replicas)
	}
	c.waits = fmt.Appendf(c.waits, "*4\r\n$7\r\nWAITAOF\r\n$1\r\n1\r\n$1\r\n%d\r\n$1\r\n0\r\n", c.replicas)
}

// command returns a write whose reply is a number.
func (c *redisCluster) command(key int) []byte {
	if c.size == 0 {
		return increment(key)
	}
	id := counterID(key)
	return fmt.Appendf(nil, "*4\r\n$8\r\nSETRANGE\r\n$%d\r\n%s\r\n$1\r\n0\r\n$%d\r\n%s\r\n",
		len(id), id, c.size, c.value())
}

func (c *redisCluster) write(caller, key int) error {
	conn, err := c.of(caller)
	if err != nil {
		return err
	}
	if err = c.exchange(conn, key); err != nil {
		c.callers[caller] = nil // unread replies would be taken for those of the next write
		_ = conn.Close()
	}
	return err
}

// exchange fails unless WAITAOF reports an fsync on the primary and on every replica.
func (c *redisCluster) exchange(conn *connection, key int) error {
	if _, err := conn.Write(append(c.command(key), c.waits...)); err != nil {
		return err
	}
	for range 1 + min(c.replicas, 1) { // the write and WAIT
		if err := conn.number(); err != nil {
			return err
		}
	}
	for _, want := range [...]string{"*2\r\n", ":1\r\n", [...]string{":0\r\n", ":1\r\n", ":2\r\n"}[c.replicas]} {
		line, err := conn.answers.ReadSlice('\n')
		if err != nil {
			return err
		}
		if string(line) != want {
			return fmt.Errorf("WAITAOF replied %q, want %q", line, want)
		}
	}
	return nil
}

// healthy makes a write, which succeeds only with all replicas.
func (c *redisCluster) healthy() error {
	if err := c.write(0, 0); err != nil {
		return c.servers[0].explain(err)
	}
	return nil
}
