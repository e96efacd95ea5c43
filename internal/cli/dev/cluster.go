package dev

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/service/launch"
)

// ports are those of one node. With the default --port, the first node has the ports of the shipped node.toml.
type ports struct{ http, gossip, transport int }

func portsOf(first, node int) ports {
	return ports{http: first + node, gossip: first - 134 + 1000*node, transport: first - 133 + 1000*node}
}

func loopback(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

func isListening(port int) bool {
	conn, err := (&net.Dialer{Timeout: time.Second}).DialContext(context.Background(), "tcp", loopback(port))
	return err == nil && conn.Close() == nil
}

// cluster is the nodes a, b, c and so on, in three zones. One that ends is reported, and the others go on.
type cluster struct {
	options
	drover  string // this program
	console *console
	types   []config.Type // as the nodes were started with them
	https   bool          // likewise
	common  []string      // settings of all nodes, which --set overrides

	running  []*launch.Process
	watchers sync.WaitGroup // one for each node, until it has ended
}

func nameOf(node int) string { return string(rune('a' + node)) }

func (c *cluster) dataDir(node int) string { return filepath.Join(c.data, "data-"+nameOf(node)) }

// settings returns what a node has in place of the file's values. It listens only on loopback, whatever the file says.
func (c *cluster) settings(node int) []string {
	p, join := portsOf(c.port, node), "[]"
	if node > 0 {
		join = fmt.Sprintf("[%q]", loopback(portsOf(c.port, 0).gossip))
	}
	own := []string{
		"name=" + nameOf(node), fmt.Sprint("zone=z", node%3+1), "data_dir=" + c.dataDir(node), "gossip.join=" + join,
		"gossip.bind=" + loopback(p.gossip), "transport.bind=" + loopback(p.transport),
		"http.address=" + loopback(p.http), `gossip.advertise=""`, `transport.advertise=""`, `http.advertise=""`,
	}
	for _, t := range c.types {
		if _, text, err := net.SplitHostPort(t.Proxy.Listen); err == nil {
			port, _ := strconv.Atoi(text) // the configuration is valid
			own = append(own, settingOf(t, "proxy.listen", loopback(port+node)))
		}
	}
	return slices.Concat(c.common, c.set, own)
}

func settingOf(t config.Type, key, value string) string {
	return "type." + t.Name + "." + key + "=" + value
}

func (c *cluster) load(set []string) (*config.Config, error) {
	return config.Load(config.Options{File: c.config, Env: os.Environ(), Set: set})
}

// usedPort returns a port that a cluster from first on needs and cannot have, or 0.
func (c *cluster) usedPort(first int) int {
	for node := range c.nodes {
		p := portsOf(first, node)
		for _, port := range []int{p.http, p.gossip, p.transport} {
			if isListening(port) {
				return port
			}
		}
	}
	return 0
}

// check comes before any node starts. One whose own ports are free would join the cluster that has the others.
func (c *cluster) check() error {
	if used := c.usedPort(c.port); used != 0 {
		other := 9000
		for other < 20000 && c.usedPort(other) != 0 {
			other += 100
		}
		return command.WithHint(fmt.Errorf("port %d is in use, perhaps by another cluster on this machine", used),
			fmt.Sprintf("use other ports: drover dev --port %d, or in a checkout make cluster PORT=%[1]d", other))
	}
	if _, err := os.Stat(c.dataDir(1)); err == nil && c.nodes == 1 {
		return command.UsageError(fmt.Errorf("%s belongs to a cluster of several nodes", c.dataDir(0)),
			"start all of them with --nodes, or start again with empty data: --data DIR")
	}
	return nil
}

func (c *cluster) commandLine(node int) []string {
	line := []string{c.drover, "run", "--config", c.config}
	for _, s := range c.settings(node) {
		line = append(line, "--set", s)
	}
	return line
}

var plainWord = regexp.MustCompile(`^[\w./:=-]+$`)

// shellLine returns the command that starts a node, for a person to paste.
func (c *cluster) shellLine(node int) string {
	words := c.commandLine(node)
	for i, word := range words {
		if !plainWord.MatchString(word) {
			words[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
	}
	return strings.Join(words, " ")
}

// routineLine matches what a node logs below the level of a warning. Events of strategies are shown all the same.
var routineLine, strategyLine = regexp.MustCompile(`\blevel"?[=:]"?(INFO|DEBUG)\b`),
	regexp.MustCompile(`\bevent"?[=:]"?strategy_`)

// start starts the nodes, and calls ended when none of them is left.
func (c *cluster) start(ctx context.Context, ended func(error)) error {
	for node := range c.nodes {
		if err := c.startNode(ctx, node); err != nil {
			return err
		}
		// The others would warn that they cannot join the first node.
		for tries := 0; node == 0 && tries < 150 && !isListening(c.port); tries++ {
			if err := wait.For(ctx, 20*time.Millisecond); err != nil {
				return err
			}
		}
	}
	go func() {
		c.watchers.Wait()
		ended(errors.New("no node is left"))
	}()
	return nil
}

func (c *cluster) startNode(ctx context.Context, node int) error {
	name, path := nameOf(node), filepath.Join(c.dataDir(node), "node.log")
	if err := os.MkdirAll(c.dataDir(node), 0o700); err != nil {
		return err
	}
	shareCache(ctx, c.dataDir(node))
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	shown := c.console.outputOf(name)
	p, err := launch.Spawn(launch.Config{Command: c.commandLine(node), Output: writerFunc(func(line []byte) {
		_, _ = file.Write(line) // the node reports a full disk itself
		if !routineLine.Match(line) || strategyLine.Match(line) {
			_, _ = shown.Write(line) // never fails
		}
	})})
	if err != nil {
		return errors.Join(err, file.Close())
	}
	c.running = append(c.running, p)
	c.console.say("node %s: pid %d, http://%s, log %s", name, p.PID(), loopback(c.port+node), path)
	c.watchers.Go(func() {
		defer file.Close()
		err := p.Wait(context.WithoutCancel(ctx))
		p.Stop()
		if ctx.Err() == nil {
			c.console.say("node %s (pid %d) ended (%s); to start it again:\n  %s", name, p.PID(), outcome(err),
				c.shellLine(node))
		}
	})
	return nil
}

// outcome describes how a process has ended.
func outcome(err error) string {
	if err == nil {
		return "exit status 0"
	}
	return err.Error()
}

func (c *cluster) signal(s os.Signal) {
	for _, p := range c.running {
		p.Signal(s)
	}
}

// stop shuts all nodes down, and kills those that still run when ctx ends.
func (c *cluster) stop(ctx context.Context) {
	c.signal(syscall.SIGTERM)
	defer context.AfterFunc(ctx, func() { c.signal(os.Kill) })()
	c.watchers.Wait()
}

// address returns that of a node which accepts connections, or else of the first.
func (c *cluster) address() string {
	for node := range c.nodes {
		if isListening(c.port + node) {
			return loopback(c.port + node)
		}
	}
	return loopback(c.port)
}
