package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"
)

// clusterSize is the number of servers in a Drover or etcd cluster.
const clusterSize = 3

// server is a child process that can be killed and restarted with the same arguments.
type server struct {
	args []string
	env  []string // besides those of this process
	log  string   // path
	cmd  *exec.Cmd

	addresses []string // on which it listens, if its packets may be dropped
}

func (s *server) start() error {
	log, err := os.OpenFile(s.log, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	cmd := exec.Command(s.args[0], s.args[1:]...) //nolint:noctx // kill ends it
	cmd.Stdout, cmd.Stderr, cmd.Env = log, log, append(os.Environ(), s.env...)
	if group := s.firewallGroup(); group != 0 {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Gid: group, NoSetGroups: true}}
	}
	if err = cmd.Start(); err == nil {
		s.cmd = cmd
	}
	return errors.Join(err, log.Close())
}

// kill sends SIGKILL and waits for the process to exit.
func (s *server) kill() {
	if s.cmd != nil {
		_ = s.cmd.Process.Kill() // fails only if the process has exited
		_ = s.cmd.Wait()         // reports the signal
		s.cmd = nil
	}
}

// explain adds the end of the server's log to an error.
func (s *server) explain(err error) error {
	text, _ := os.ReadFile(s.log) // the error is useful without it
	return fmt.Errorf("%w; the log of %s ends with:\n%s", err, filepath.Base(s.args[0]), text[max(0, len(text)-1000):])
}

// servers are the processes of a cluster.
type servers []*server

func (all *servers) launch(log string, args ...string) error {
	return all.launchAt(nil, log, args...)
}

func (all *servers) launchAt(addresses []string, log string, args ...string) error {
	s := &server{args: args, log: log, addresses: addresses}
	*all = append(*all, s)
	return s.start()
}

func (all *servers) processorTime() (sum time.Duration) {
	for _, s := range *all {
		sum += processorTimeOf(s.cmd.Process.Pid)
	}
	return sum
}

func (all *servers) stop() {
	for _, s := range *all {
		s.kill()
	}
}
