//go:build unix

// Package pgtest starts PostgreSQL servers for tests, each with a directory and a port of its own.
package pgtest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Server is a PostgreSQL server.
type Server struct {
	URL string

	t    testing.TB
	bin  string
	dir  string
	data string
	port int
	as   *syscall.Credential // PostgreSQL does not run as root
	cmd  *exec.Cmd
	gone chan struct{}

	copies int
}

const patience = 60 * time.Second

// Start starts a server that ends with the test. Where PostgreSQL is not installed the test is skipped, and fails with
// ALL_STORES=1.
func Start(t testing.TB) *Server {
	t.Helper()
	s := newServer(t)
	s.must("initdb", "-D", s.data, "-U", "postgres", "-A", "trust", "-E", "UTF8", "--locale=C", "-N")
	s.Run()
	return s
}

// newServer returns a server that has a directory and a port, and no data yet.
func newServer(t testing.TB) *Server {
	t.Helper()
	s := &Server{t: t, bin: programs()}
	if s.bin == "" {
		notInstalled(t, "postgresql")
	}
	dir, err := os.MkdirTemp("", "drover-postgres-")
	require.NoError(t, err)
	t.Cleanup(func() {
		s.Kill()
		require.NoError(t, os.RemoveAll(dir))
	})
	s.dir, s.data = dir, filepath.Join(dir, "data")
	if os.Geteuid() == 0 {
		s.as = credentials(t)
		require.NoError(t, os.Chown(dir, int(s.as.Uid), int(s.as.Gid)))
	}
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	s.port = lis.Addr().(*net.TCPAddr).Port
	require.NoError(t, lis.Close())
	s.URL = fmt.Sprintf("postgres://postgres@127.0.0.1:%d/postgres?sslmode=disable", s.port)
	return s
}

func notInstalled(t testing.TB, debianPackage string) {
	t.Helper()
	if os.Getenv("ALL_STORES") != "" {
		t.Fatalf("%s is not installed: apt-get install %[1]s", debianPackage)
	}
	t.Skip(debianPackage, "is not installed")
}

// must runs one of PostgreSQL's programs, and returns its output.
func (s *Server) must(program string, args ...string) string {
	s.t.Helper()
	out, err := s.command(program, args...).CombinedOutput()
	require.NoError(s.t, err, "%s", out)
	return strings.TrimSpace(string(out))
}

var databases atomic.Int64

// NewDatabase creates a database for a subtest. Use only URL, SQL and Await of the result, or start a Bouncer for it.
func (s *Server) NewDatabase(t testing.TB) *Server {
	t.Helper()
	d := &Server{URL: s.URL, t: t, bin: s.bin, dir: s.dir, port: s.port, as: s.as}
	name := fmt.Sprint("db", databases.Add(1))
	d.SQL("CREATE DATABASE " + name)
	d.URL = strings.Replace(s.URL, "/postgres?", "/"+name+"?", 1)
	return d
}

// SQL runs a statement as the superuser, and returns its result as text.
func (s *Server) SQL(statement string) string {
	s.t.Helper()
	return s.must("psql", "-XqAt", "-d", s.URL, "-c", statement)
}

// WriteFile writes a file of the server's data directory. The server reads it when it restarts.
func (s *Server) WriteFile(name string, content []byte) {
	s.t.Helper()
	path := filepath.Join(s.data, name)
	require.NoError(s.t, os.WriteFile(path, content, 0o600))
	if s.as != nil {
		require.NoError(s.t, os.Chown(path, int(s.as.Uid), int(s.as.Gid)))
	}
}

// programs finds the directory of the newest version, as Debian lays them out, or that in the path.
func programs() string {
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	if len(found) == 0 {
		if p, err := exec.LookPath("initdb"); err == nil {
			return filepath.Dir(p)
		}
		return ""
	}
	return filepath.Dir(slices.Max(found))
}

func credentials(t testing.TB) *syscall.Credential {
	u, err := user.Lookup("postgres")
	require.NoError(t, err)
	uid, err := strconv.Atoi(u.Uid)
	require.NoError(t, err)
	gid, err := strconv.Atoi(u.Gid)
	require.NoError(t, err)
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
}

func (s *Server) command(name string, args ...string) *exec.Cmd {
	if !filepath.IsAbs(name) {
		name = filepath.Join(s.bin, name)
	}
	// The test ends the server in order, after its context.
	c := exec.CommandContext(context.WithoutCancel(s.t.Context()), name, args...)
	c.Dir = s.dir
	c.SysProcAttr = &syscall.SysProcAttr{Credential: s.as, Setpgid: true}
	return c
}

// Run starts the server, and returns once it takes connections.
func (s *Server) Run() {
	s.t.Helper()
	s.await(s.launch)
}

// await launches a process, and waits until it takes connections.
func (s *Server) await(launch func()) {
	s.t.Helper()
	launch()
	ready := func() bool {
		return s.command("pg_isready", "-h", "127.0.0.1", "-p", strconv.Itoa(s.port), "-U", "postgres").Run() == nil
	}
	for till := time.Now().Add(patience); !ready(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(till) {
			log, _ := os.ReadFile(s.log())
			s.t.Fatalf("the server does not start: %s", log)
		}
		select {
		case <-s.gone: // processes of one that was killed live a little longer, and it does not start beside them
			launch()
		default:
		}
	}
}

func (s *Server) log() string { return filepath.Join(s.dir, "log") }

func (s *Server) launch() {
	s.t.Helper()
	s.spawn(s.command("postgres", "-D", s.data, "-p", strconv.Itoa(s.port), "-c", "listen_addresses=127.0.0.1",
		"-c", "unix_socket_directories=", "-c", "max_connections=40", "-c", "fsync=off")) // no test takes its power
}

func (s *Server) spawn(cmd *exec.Cmd) {
	s.t.Helper()
	log, err := os.OpenFile(s.log(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	require.NoError(s.t, err)
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	require.NoError(s.t, cmd.Start())
	s.cmd, s.gone = cmd, make(chan struct{})
	go func(c *exec.Cmd, gone chan struct{}) {
		_ = c.Wait()
		close(gone)
	}(s.cmd, s.gone)
}

// Copy gives a copy of the server's data, as a replica has it that hears nothing more. The server restarts for that.
func (s *Server) Copy() (data string) {
	s.t.Helper()
	s.Stop()
	s.copies++
	data = filepath.Join(s.dir, fmt.Sprint("copy", s.copies))
	out, err := exec.CommandContext(s.t.Context(), "cp", "-a", s.data, data).CombinedOutput()
	require.NoError(s.t, err, "%s", out)
	s.Run()
	return data
}

// FailOver ends the server as a crash does, and has another one go on from a copy, at the same address.
func (s *Server) FailOver(data string) {
	s.t.Helper()
	s.Kill()
	s.data = data
	s.Run()
}

// Stop ends the server in order, and its connections at once.
func (s *Server) Stop() { s.signal(syscall.SIGINT) }

// Kill ends the server and all that it has started, as a crash does.
func (s *Server) Kill() {
	if s.cmd == nil {
		return
	}
	if err := syscall.Kill(-s.cmd.Process.Pid, syscall.SIGKILL); err != nil && !errors.Is(err, syscall.ESRCH) {
		s.t.Error(err)
	}
	<-s.gone
	s.cmd = nil
}

func (s *Server) signal(sig syscall.Signal) {
	require.NoError(s.t, s.cmd.Process.Signal(sig))
	<-s.gone
}
