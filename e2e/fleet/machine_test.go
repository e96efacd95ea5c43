//go:build linux

package fleet

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// patience bounds the waits that no page of the documentation bounds.
const patience = 90 * time.Second

const token = "token-of-the-fleet"

// fleet is the machines of one story.
type fleet struct {
	t       *testing.T
	witness string     // file in which the counters of all machines note what they do
	args    []string   // additional arguments of every node
	gate    *fsyncGate // nil if no disk will be slow

	mu       sync.Mutex
	machines []*machine // and what comes and goes of each: address, process
}

// machine is a name and a disk, with a process and an address that come and go.
type machine struct {
	f    *fleet
	name string
	dir  string // the working directory, with the log; data_dir is data in it
	disk *disk  // of the data_dir; nil: it has none of its own

	address netip.Addr // the present or the last one
	plugged bool
	named   bool // the cluster's name has the address
	cmd     *exec.Cmd
	ended   chan struct{} // closed once the process is gone
	code    int           // its exit code then; -1: by a signal
	starts  int
	inPlay  atomic.Bool // a load balancer would send here: /readyz was 200 when it last looked
}

var fleets atomic.Int64

func newFleet(t *testing.T) *fleet {
	t.Helper()
	return newFleetIn(t, work)
}

// newFleetIn keeps the machines' files below parent.
func newFleetIn(t *testing.T, parent string) *fleet {
	t.Helper()
	need(t)
	dir := filepath.Join(parent, fmt.Sprint("fleet-", fleets.Add(1)))
	require.NoError(t, os.Mkdir(dir, 0o755))
	f := &fleet{t: t, witness: filepath.Join(dir, "witness")}
	require.NoError(t, os.WriteFile(f.witness, nil, 0o600))
	ctx, stop := context.WithCancel(context.Background())
	var balancer sync.WaitGroup
	balancer.Go(func() { f.balance(ctx) })
	t.Cleanup(func() {
		f.end()
		stop()
		balancer.Wait()
		os.RemoveAll(dir)
	})
	return f
}

// end kills what runs, shows the logs of a failed story, and takes everything away.
func (f *fleet) end() {
	names.set()
	all := f.all()
	for _, m := range all {
		if m.disk != nil {
			m.disk.thaw() // a process that waits for its disk cannot be killed
		}
		if m.running() {
			m.signal(syscall.SIGKILL)
		}
	}
	for _, m := range all {
		if m.running() {
			<-m.ended
		}
		if *logs != "" {
			f.keep(m)
		}
		if f.t.Failed() {
			f.show(m)
		}
		if m.plugged {
			m.unplug()
		}
		if m.disk != nil {
			m.disk.remove()
		}
	}
}

func (f *fleet) keep(m *machine) {
	name := strings.ReplaceAll(f.t.Name(), "/", "-") + "-" + m.name + ".log"
	if err := os.WriteFile(filepath.Join(*logs, name), []byte(m.log()), 0o600); err != nil {
		f.t.Error(err)
	}
}

func (f *fleet) show(m *machine) {
	lines := strings.Split(strings.TrimRight(m.log(), "\n"), "\n")
	f.t.Logf("log of %s at %s, its last lines:\n%s", m.name, m.address, strings.Join(lines[max(0, len(lines)-40):],
		"\n"))
}

func (f *fleet) all() []*machine {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.machines)
}

// balance does what a load balancer does: it looks at /readyz all the time.
func (f *fleet) balance(ctx context.Context) {
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for {
		var looks sync.WaitGroup
		for _, m := range f.all() {
			looks.Go(func() { m.inPlay.Store(m.running() && m.get(time.Second, "/readyz", nil) == nil) })
		}
		looks.Wait()
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// resolve lets the name have the addresses of the machines that are plugged in.
func (f *fleet) resolve() {
	f.mu.Lock()
	defer f.mu.Unlock()
	var up []netip.Addr
	for _, m := range f.machines {
		if m.plugged && m.named {
			up = append(up, m.address)
		}
	}
	names.set(up...)
}

// add makes a machine with an empty data_dir, but for what an image brings along.
func (f *fleet) add(name string) *machine {
	f.t.Helper()
	m := &machine{f: f, name: name, dir: filepath.Join(filepath.Dir(f.witness), name)}
	require.NoError(f.t, os.MkdirAll(m.data(), 0o700))
	m.warm()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.machines = append(f.machines, m)
	return m
}

// addWithDisk makes a machine whose data_dir is a file system of its own.
func (f *fleet) addWithDisk(name string) *machine {
	f.t.Helper()
	m := f.add(name)
	d, err := newDisk(m.dir+".img", m.data())
	require.NoError(f.t, err)
	m.disk = d
	m.warm()
	return m
}

func (m *machine) warm() {
	cache := filepath.Join(m.data(), "cache")
	require.NoError(m.f.t, os.CopyFS(cache, os.DirFS(warmCache)))
	require.NoError(m.f.t, os.Chmod(cache, 0o700))
}

func (m *machine) data() string { return filepath.Join(m.dir, "data") }

func (m *machine) log() string {
	b, err := os.ReadFile(filepath.Join(m.dir, "log"))
	if err != nil {
		return err.Error()
	}
	return string(b)
}

// plug gives the machine an address that none has had.
func (m *machine) plug() {
	m.f.t.Helper()
	a, err := plug(m.name)
	require.NoError(m.f.t, err)
	m.f.mu.Lock()
	defer m.f.mu.Unlock()
	m.address, m.plugged, m.named = a, true, false
}

// publish gives the address to the name.
func (m *machine) publish() {
	m.f.mu.Lock()
	m.named = true
	m.f.mu.Unlock()
	m.f.resolve()
}

// unplug takes the address away, also from the name.
func (m *machine) unplug() {
	m.f.mu.Lock()
	m.plugged = false
	m.f.mu.Unlock()
	m.f.resolve()
	if err := unplug(m.name); err != nil {
		m.f.t.Error(err)
	}
}

// command prepares a command that runs in the machine's network namespace and dies with the test.
func (m *machine) command(args ...string) *exec.Cmd {
	cmd := exec.Command("nsenter", append([]string{"--net=" + filepath.Join(namespaceDir, m.name)}, args...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	return cmd
}

// start starts the process. It dies with the test.
func (m *machine) start() {
	m.f.t.Helper()
	out, err := os.OpenFile(filepath.Join(m.dir, "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	require.NoError(m.f.t, err)
	defer out.Close()
	cmd := m.command(append([]string{drover, "run", "--config", template}, m.f.args...)...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = m.dir, out, out
	cmd.Env = append(m.environment(), "FLEET_WITNESS="+m.f.witness, "PATH="+os.Getenv("PATH"), "HOME="+m.dir)
	require.NoError(m.f.t, m.f.gate.start(cmd))
	ended := make(chan struct{})
	m.f.mu.Lock()
	m.cmd, m.ended = cmd, ended
	m.starts++
	m.f.mu.Unlock()
	go func() {
		cmd.Wait()
		m.code = cmd.ProcessState.ExitCode()
		close(ended)
	}()
}

// environment is what differs from node to node: the name, as a pod gets it. Every other node is told its address as
// well; the rest find their own.
func (m *machine) environment() []string {
	out := []string{"DROVER_NAME=" + m.name, "DROVER_DATA_DIR=data"}
	gossip, transport, http := m.at("7946"), m.at("7947"), m.at("8080")
	switch {
	case *easy:
		out = append(out, "DROVER_GOSSIP_BIND="+gossip, "DROVER_TRANSPORT_BIND="+transport, "DROVER_HTTP_ADDRESS="+http)
	case m.address.As4()[3]%2 == 0:
		out = append(out,
			"DROVER_GOSSIP_ADVERTISE="+gossip, "DROVER_TRANSPORT_ADVERTISE="+transport, "DROVER_HTTP_ADVERTISE="+http)
	}
	return out
}

func (m *machine) at(port string) string {
	m.f.mu.Lock()
	defer m.f.mu.Unlock()
	return net.JoinHostPort(m.address.String(), port)
}

// process gives the present process, and a name that no other has.
func (m *machine) process() (ended chan struct{}, name string) {
	m.f.mu.Lock()
	defer m.f.mu.Unlock()
	return m.ended, fmt.Sprintf("%s.%d", m.name, m.starts)
}

func (m *machine) running() bool {
	ended, _ := m.process()
	if ended == nil {
		return false
	}
	select {
	case <-ended:
		return false
	default:
		return true
	}
}

func (m *machine) signal(s syscall.Signal) {
	if err := syscall.Kill(-m.cmd.Process.Pid, s); err != nil && !errors.Is(err, syscall.ESRCH) {
		m.f.t.Errorf("signal to %s: %v", m.name, err)
	}
}

// awaitEnd waits until the process is gone, and gives its exit code.
func (m *machine) awaitEnd() int {
	m.f.t.Helper()
	select {
	case <-m.ended:
		return m.code
	case <-time.After(patience):
		m.f.t.Fatalf("%s does not end within %s", m.name, patience)
		return 0
	}
}

// client is that of looks at nodes; the load has one of its own. It opens a connection each time, since nodes move.
var client = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

// problem is an answer that is no success.
type problem struct {
	Status       int
	Type, Detail string
	raw          string
}

func (p *problem) Error() string { return fmt.Sprintf("%d: %s", p.Status, p.raw) }

func (m *machine) get(within time.Duration, path string, into any) error {
	return call(client, within, http.MethodGet, "http://"+m.at("8080")+path, "", into)
}

// call makes a request. An answer that is no success is a *problem.
func call(c *http.Client, within time.Duration, method, url, body string, into any) error {
	ctx, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	return callWithKey(ctx, c, "", method, url, body, into)
}

// callWithKey is call with an idempotency key, unless that is empty.
func callWithKey(ctx context.Context, c *http.Client, key, method, url, body string, into any) error {
	r, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return err
	}
	r.Header.Set("Authorization", "Bearer "+token)
	if key != "" {
		r.Header.Set("Idempotency-Key", key)
	}
	answer, err := c.Do(r)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	raw, err := io.ReadAll(answer.Body)
	if err != nil {
		return err
	}
	if answer.StatusCode >= 300 {
		p := &problem{}
		if err := json.Unmarshal(raw, p); err != nil {
			return fmt.Errorf("%s %s: %d with a body that is no problem: %s", method, url, answer.StatusCode, raw)
		}
		p.Status, p.raw = answer.StatusCode, string(bytes.TrimSpace(raw))
		return p
	}
	if into == nil {
		return nil
	}
	return json.Unmarshal(raw, into)
}

// clusterID reads which cluster a node remembers that it belongs to; "": none yet.
func (m *machine) clusterID() string {
	raw, err := os.ReadFile(filepath.Join(m.data(), "node.json"))
	var id struct{ Cluster string }
	if err != nil || json.Unmarshal(raw, &id) != nil || strings.Trim(id.Cluster, "0-") == "" {
		return ""
	}
	return id.Cluster
}

// firstEntry gives what the first entry of a machine's raft log holds. Its file is read as raft-wal writes it: 32
// bytes of the file and 8 of the entry go before index, term, kind and length, which are varints.
func (m *machine) firstEntry() ([]byte, error) {
	files, err := filepath.Glob(filepath.Join(m.data(), "raft", "wal", fmt.Sprintf("%020d-*.wal", 1)))
	if err != nil {
		return nil, err
	}
	if len(files) == 0 {
		return nil, errors.New("no file of the log begins with entry 1")
	}
	raw, err := os.ReadFile(slices.Max(files))
	if err != nil {
		return nil, err
	}
	r := bytes.NewReader(raw[min(32+8, len(raw)):])
	var index, length uint64
	for _, field := range []*uint64{&index, new(uint64), new(uint64), &length} {
		if *field, err = binary.ReadUvarint(r); err != nil {
			return nil, fmt.Errorf("%s has no first entry: %w", files[0], err)
		}
	}
	if index != 1 || length == 0 || length > uint64(r.Len()) {
		return nil, fmt.Errorf("%s begins with entry %d of %d bytes", files[0], index, length)
	}
	entry := make([]byte, length)
	_, err = io.ReadFull(r, entry)
	return entry, err
}
