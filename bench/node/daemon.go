package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// patient is how long a step of a daemon may take. What is done by then is what is printed.
const patient = time.Minute

// daemon is a process of drover run, as users start it.
type daemon struct {
	program   string
	name      string
	file      string
	cache     string // its directory of compiled strategies
	transport string
	http      string
	cmd       *exec.Cmd
	log       *os.File
	began     time.Time

	computeOnly bool
}

// checkout returns the root directory of Drover's source.
func checkout() (string, error) {
	return output("go", "list", "-m", "-f", "{{.Dir}}", "github.com/droverhq/drover")
}

// buildDrover makes the program from this checkout.
func buildDrover(dir string) (string, error) {
	program := filepath.Join(dir, "drover")
	root, err := checkout()
	if err != nil {
		return "", err
	}
	//nolint:noctx // it ends by itself
	build := exec.Command("go", "build", "-C", root, "-trimpath", "-o", program, "./cmd/drover")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build drover from %s: %w: %s", root, err, out)
	}
	return program, nil
}

// output runs a program and returns what it printed.
func output(program string, args ...string) (string, error) {
	out, err := exec.CommandContext(context.Background(), program, args...).Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w", program, strings.Join(args, " "), err)
	}
	return strings.TrimSpace(string(out)), nil
}

const inMemory = `persistence = "memory"`

// newDaemon writes the file of a node. Its founders, by their addresses of gossip, found the cluster together, and
// then all shards get a home. Each of keys is a further line of the counter type.
func newDaemon(program, dir, name, gossip string, founders []string, shards int, keys ...string) (*daemon, error) {
	return newDaemonOf(builtInEntity, program, dir, name, gossip, founders, shards, keys...)
}

const builtInEntity = `entity = "counter"`

// newDaemonOf is newDaemon with the lines that define the type's entity.
func newDaemonOf(
	entity, program, dir, name, gossip string, founders []string, shards int, keys ...string,
) (*daemon, error) {
	own := filepath.Join(dir, name)
	if err := os.MkdirAll(own, 0o700); err != nil {
		return nil, err
	}
	ports, err := freeAddresses(2)
	if err != nil {
		return nil, err
	}
	join := ""
	if len(founders) > 1 || founders[0] != gossip {
		join = `"` + strings.Join(founders, `", "`) + `"`
	}
	text := fmt.Sprintf(`name = %q
data_dir = %q
[gossip]
bind = %q
join = [%s]
[transport]
bind = %q
[http]
address = %q
[raft]
bootstrap_expect = %d
[[type]]
name = "counter"
%s
strategy = "builtin:leastshard"
place = "eager"
shards = %d
`, name, filepath.Join(own, "data"), gossip, join, ports[0], ports[1], len(founders), entity, shards)
	text += strings.Join(keys, "\n")
	d := &daemon{
		program:   program,
		name:      name,
		file:      filepath.Join(own, "node.toml"),
		cache:     filepath.Join(own, "data", "cache"),
		transport: ports[0],
		http:      ports[1],
	}
	return d, os.WriteFile(d.file, []byte(text), 0o600)
}

// given has the addresses that nodes were given. The system offers one again until its node listens on it.
var given = map[string]bool{}

// freeAddresses gives addresses on loopback that nobody listens on.
func freeAddresses(n int) (all []string, err error) {
	for len(all) < n {
		l, err := (&net.ListenConfig{}).Listen(context.Background(), "tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer func() { _ = l.Close() }() // when all are known, so that they differ
		if address := l.Addr().String(); !given[address] {
			given[address] = true
			all = append(all, address)
		}
	}
	return all, nil
}

func (d *daemon) start() (err error) {
	if d.log, err = os.Create(d.file + ".log"); err != nil {
		return err
	}
	d.cmd = exec.Command(d.program, "run", "--config", d.file) //nolint:noctx // stop ends it
	if d.computeOnly {
		d.cmd.Args = append(d.cmd.Args, "--set", `roles=["compute"]`)
	}
	d.cmd.Stderr = d.log
	d.began = time.Now()
	return d.cmd.Start()
}

// stop ends a node as a service manager does, and tells how long that took.
func (d *daemon) stop() (time.Duration, error) {
	began := time.Now()
	err := d.cmd.Process.Signal(syscall.SIGTERM)
	err = errors.Join(err, d.cmd.Wait(), d.log.Close())
	d.cmd = nil
	if err != nil {
		err = fmt.Errorf("the end of node %s: %w", d.name, err)
	}
	return time.Since(began), err
}

func (d *daemon) get(path string) (*http.Response, error) { return get(d.http, path) }

func get(address, path string) (*http.Response, error) {
	r, err := http.NewRequestWithContext(context.Background(), http.MethodGet, "http://"+address+path, nil)
	if err != nil {
		return nil, err
	}
	return (&http.Client{Timeout: patient}).Do(r)
}

// ready tells how long after its start a node serves.
func (d *daemon) ready() (time.Duration, error) {
	for time.Since(d.began) < patient {
		if r, err := d.get("/readyz"); err == nil {
			if err := r.Body.Close(); err != nil {
				return 0, err
			}
			if r.StatusCode == http.StatusOK {
				return time.Since(d.began), nil
			}
		}
		time.Sleep(2 * time.Millisecond)
	}
	last, err := os.ReadFile(d.log.Name())
	return 0, errors.Join(fmt.Errorf("node %s is not ready after %s:\n%s", d.name, patient, last), err)
}

// metrics of a node; those with labels are added up.
func (d *daemon) metrics() (map[string]float64, error) { return scrape(d.http) }

// scrape reads the Prometheus metrics of a server, summed over their labels. A series with labels is also there
// by itself, as name{labels}.
func scrape(address string) (map[string]float64, error) {
	r, err := get(address, "/metrics")
	if err != nil {
		return nil, err
	}
	all := map[string]float64{}
	lines := bufio.NewScanner(r.Body)
	for lines.Scan() {
		line := lines.Text()
		name := line[:max(0, strings.IndexAny(line, "{ "))]
		if x, err := strconv.ParseFloat(line[strings.LastIndexByte(line, ' ')+1:], 64); err == nil && name != "#" {
			all[name] += x
			if end := strings.LastIndexByte(line, '}'); end > 0 {
				all[line[:end+1]] = x
			}
		}
	}
	return all, errors.Join(lines.Err(), r.Body.Close())
}

// settled waits until a node has done what it does after a start, such as to compile its strategies.
func (d *daemon) settled() error {
	const span, busy = 500 * time.Millisecond, 0.1
	last := math.Inf(-1)
	for began := time.Now(); time.Since(began) < patient; time.Sleep(span) {
		m, err := d.metrics()
		if err != nil {
			return err
		}
		now := m["process_cpu_seconds_total"]
		if now-last < busy*span.Seconds() {
			return nil
		}
		last = now
	}
	return nil // it is never idle, which the figures will show
}
