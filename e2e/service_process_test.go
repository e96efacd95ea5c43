//go:build linux

package e2e

import (
	"bytes"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// serviceProcess is a service's stateless process, which keeps its address through restarts.
type serviceProcess struct {
	t       *testing.T
	address string
	command []string
	log     string
	cmd     *exec.Cmd
}

// lookPath finds a program. Without it the test is skipped, or fails if ALL_LANGUAGES is set.
func lookPath(t *testing.T, program string) string {
	t.Helper()
	path, err := exec.LookPath(program)
	if err != nil {
		require.Empty(t, os.Getenv("ALL_LANGUAGES"), "%v", err)
		t.Skip(err)
	}
	return path
}

func startService(t *testing.T, command ...string) *serviceProcess {
	t.Helper()
	return startServiceAt(t, freeAddress(t), command...)
}

func startServiceAt(t *testing.T, address string, command ...string) *serviceProcess {
	t.Helper()
	lookPath(t, command[0])
	p := &serviceProcess{t: t, address: address, command: command, log: filepath.Join(t.TempDir(), "log")}
	p.start()
	t.Cleanup(func() {
		if p.kill(); t.Failed() {
			text, _ := os.ReadFile(p.log)
			t.Logf("output of %s:\n%s", command, tail(string(text), 30))
		}
	})
	return p
}

func (p *serviceProcess) start() {
	p.t.Helper()
	_, port, err := net.SplitHostPort(p.address)
	require.NoError(p.t, err)
	log, err := os.OpenFile(p.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	require.NoError(p.t, err)
	defer log.Close()
	p.cmd = exec.Command(p.command[0], p.command[1:]...)
	p.cmd.Env = append(os.Environ(), "PORT="+port, "PYTHONPATH=../sdk/python", "PYTHONDONTWRITEBYTECODE=1")
	p.cmd.Stdout, p.cmd.Stderr = log, log
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	require.NoError(p.t, p.cmd.Start())
	eventually(p.t, "the service listens", func() error {
		conn, err := net.Dial("tcp", p.address)
		if err == nil {
			conn.Close()
		}
		return err
	})
}

func (p *serviceProcess) kill() {
	p.cmd.Process.Kill()
	p.cmd.Wait()
}

// terminate stops the process gracefully.
func (p *serviceProcess) terminate() {
	p.t.Helper()
	process := p.cmd.Process
	require.NoError(p.t, process.Signal(syscall.SIGTERM))
	defer time.AfterFunc(patience, func() { process.Kill() }).Stop()
	require.NoError(p.t, p.cmd.Wait())
}

// doubler is a proxy that sends each third call to its service twice, and notes the keys of effects.
type doubler struct {
	target string
	calls  atomic.Int64

	mu      sync.Mutex
	effects map[string]map[string]bool // by entity
}

func newDoubler(p *serviceProcess) *doubler {
	return &doubler{target: "http://" + p.address, effects: map[string]map[string]bool{}}
}

// listen returns a new URL of the proxy.
func (d *doubler) listen(t *testing.T) string {
	s := httptest.NewServer(d)
	t.Cleanup(s.Close)
	return s.URL
}

func (d *doubler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	var request struct{ Op, ID, Key string }
	if err != nil || json.Unmarshal(body, &request) != nil {
		panic(http.ErrAbortHandler)
	}
	if request.Op == "effect" {
		d.mu.Lock()
		if d.effects[request.ID] == nil {
			d.effects[request.ID] = map[string]bool{}
		}
		d.effects[request.ID][request.Key] = true
		d.mu.Unlock()
	}
	if d.calls.Add(1)%3 == 0 {
		d.forward(body)
	}
	status, answer := d.forward(body)
	w.WriteHeader(status)
	w.Write(answer)
}

// forward breaks the node's connection if the one to the service breaks.
func (d *doubler) forward(body []byte) (status int, answer []byte) {
	r, err := client.Post(d.target, "application/json", bytes.NewReader(body))
	if err == nil {
		defer r.Body.Close()
		answer, err = io.ReadAll(r.Body)
	}
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	return r.StatusCode, answer
}
