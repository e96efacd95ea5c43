//go:build linux

// Package packaging tests what is released as its users get it. The Debian package is installed on computers of its
// own: each is a container with systemd, whose files are this machine's with a layer over them, so that nothing that
// a test does stays.
package packaging

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

const (
	// needEnv makes a failure of what would be a skip.
	needEnv = "ALL_CONTAINERS"
	// insideEnv holds the directory of the run, for the test binary in its namespaces.
	insideEnv = "PACKAGING_INSIDE"

	patience = 3 * time.Minute
)

// missing says why there can be no computers here; empty: there can.
var missing string

// work is the directory of the run.
var work string

func TestMain(m *testing.M) {
	if work = os.Getenv(insideEnv); work != "" {
		if err := prepareNetwork(); err != nil {
			fmt.Fprintln(os.Stderr, "packaging:", err)
			os.Exit(1)
		}
		os.Exit(m.Run())
	}
	flag.Parse()
	short := flag.Lookup("test.short").Value.String() == "true" // no test needs the namespaces then
	if missing = lacks(); missing != "" || short {
		os.Exit(m.Run())
	}
	code, err := outside()
	if err != nil {
		fmt.Fprintln(os.Stderr, "packaging:", err)
	}
	os.Exit(code)
}

// outside runs the tests in namespaces of their own for mounts and the network, which end with them.
func outside() (int, error) {
	dir, err := os.MkdirTemp("", "drover-packaging-")
	if err != nil {
		return 1, err
	}
	defer os.RemoveAll(dir)
	self, err := os.Executable()
	if err != nil {
		return 1, err
	}
	cmd := exec.Command(self, os.Args[1:]...)
	cmd.Env = append(os.Environ(), insideEnv+"="+dir)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Unshareflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS,
		Pdeathsig:    syscall.SIGKILL,
	}
	err = cmd.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() > 0 {
		return exit.ExitCode(), nil
	}
	if err != nil {
		return 1, err
	}
	return 0, nil
}

// lacks says what this machine has not got of what the computers need.
func lacks() string {
	if os.Geteuid() != 0 {
		return "containers need root"
	}
	for tool, of := range map[string]string{
		"ip": "iproute2", "nsenter": "util-linux", "systemd-nspawn": "systemd-container", "dpkg-deb": "dpkg",
	} {
		if _, err := exec.LookPath(tool); err != nil {
			return fmt.Sprintf("there is no %s here: install %s", tool, of)
		}
	}
	return ""
}

// need ends a test that needs computers where there can be none.
func need(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("boots containers")
	}
	if missing == "" {
		return
	}
	if os.Getenv(needEnv) != "" {
		t.Fatalf("%s is set, and this machine cannot run the test: %s", needEnv, missing)
	}
	t.Skip(missing)
}

func do(line string) error {
	out, err := exec.Command("sh", "-ec", line).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w: %s", line, err, out)
	}
	return nil
}

func prepareNetwork() error {
	if err := os.MkdirAll("/run/netns", 0o755); err != nil {
		return err
	}
	return do(`mount -t tmpfs none /run/netns
		ip link set lo up
		ip link add name br0 type bridge
		ip addr add 10.78.0.1/24 dev br0
		ip link set br0 up`)
}

// plug makes a network namespace with an address on the bridge. The kernel takes the link of an earlier one away some
// time after its namespace.
func plug(name, address string) error {
	return do(`ip link del v-` + name + ` 2>/dev/null || true
		ip netns add ` + name + `
		ip link add name v-` + name + ` type veth peer name eth0 netns ` + name + `
		ip link set v-` + name + ` master br0 up
		ip -n ` + name + ` addr add ` + address + `/24 dev eth0
		ip -n ` + name + ` link set eth0 up
		ip -n ` + name + ` link set lo up
		ip -n ` + name + ` route add default via 10.78.0.1`)
}

// computer is a container that runs Debian's systemd.
type computer struct {
	t      *testing.T
	name   string
	dir    string // its files are below files in it
	nspawn *exec.Cmd
	said   bytes.Buffer
}

// network is the computers of one test, which know each other by name.
type network struct {
	t         *testing.T
	dir       string // with the commands ssh and scp, which reach them
	computers []*computer
}

// boot starts computers.
func boot(t *testing.T, names ...string) *network {
	t.Helper()
	need(t)
	n := &network{t: t, dir: filepath.Join(work, t.Name())}
	require.NoError(t, os.MkdirAll(filepath.Join(n.dir, "bin"), 0o755))
	n.command("ssh", `host=$1
shift
umask 022
exec nsenter --all --target "$(cat "$DIR/$host/leader")" -- \
  env -i HOME=/root PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin sh -c "cd && $*"`)
	n.command("scp", `for to; do :; done
while [ $# -gt 1 ]; do cp "$1" "$DIR/${to%%:*}/files/root/${to#*:}"; shift; done`)

	hosts := "127.0.0.1 localhost\n"
	for i, name := range names {
		hosts += fmt.Sprintf("%s %s\n", address(i), name)
	}
	for i, name := range names {
		c := &computer{t: t, name: name, dir: filepath.Join(n.dir, name)}
		n.computers = append(n.computers, c)
		c.install(hosts, address(i))
		t.Cleanup(c.remove)
		c.start("basic.target")
	}
	for _, c := range n.computers {
		c.awaitBoot(n)
	}
	return n
}

func address(i int) string { return fmt.Sprintf("10.78.0.%d", 10+i) }

func (n *network) command(name, script string) {
	text := "#!/bin/sh\nset -e\nDIR=" + n.dir + "\n" + script + "\n"
	require.NoError(n.t, os.WriteFile(filepath.Join(n.dir, "bin", name), []byte(text), 0o755))
}

// install makes the files of a computer: this machine's programs, without what runs or is set here.
func (c *computer) install(hosts, address string) {
	c.t.Helper()
	require.NoError(c.t, os.MkdirAll(c.dir, 0o755))
	script := `mount -t tmpfs -o mode=755 none ` + c.dir + `
		cd ` + c.dir + `
		mkdir files layers
		for d in usr etc var; do
			mkdir -p layers/$d/up layers/$d/work files/$d
			mount -t overlay none -o lowerdir=/$d,upperdir=layers/$d/up,workdir=layers/$d/work files/$d
		done
		cd files
		mkdir -m 700 root
		mkdir -m 1777 tmp
		mkdir proc sys dev run
		for d in bin sbin lib lib64; do ln -s usr/$d $d; done
		rm -rf etc/systemd/system etc/drover etc/resolv.conf etc/machine-id var/lib/drover usr/sbin/policy-rc.d
		mkdir etc/systemd/system
		printf '#!/bin/sh\nexec "$@"\n' > usr/local/bin/sudo
		chmod 755 usr/local/bin/sudo`
	require.NoError(c.t, do(script))
	require.NoError(c.t, plug(c.name, address))
	// Debian's installer lets a computer's own name be 127.0.1.1.
	hosts = strings.Replace(hosts, address+" ", "127.0.1.1 ", 1)
	for name, text := range map[string]string{"hosts": hosts, "hostname": c.name + "\n"} {
		require.NoError(c.t, os.WriteFile(filepath.Join(c.dir, "files", "etc", name), []byte(text), 0o644))
	}
}

func (c *computer) group() string { return fmt.Sprintf("drover-packaging-%d-%s", os.Getpid(), c.name) }

// start boots the container, in control groups of its own: systemd-nspawn divides the one that it is in.
func (c *computer) start(target string) {
	c.t.Helper()
	group := c.group()
	script := `for top in $(awk '/ - cgroup2 |name=systemd/ {print $5}' /proc/self/mountinfo); do
			mkdir $top/` + group + `
			echo $$ > $top/` + group + `/cgroup.procs
		done
		exec systemd-nspawn --quiet --register=no --keep-unit --link-journal=no --resolv-conf=off --timezone=off \
			--machine=` + c.name + ` --hostname=` + c.name + ` --network-namespace-path=/run/netns/` + c.name + ` \
			--directory=` + c.dir + `/files --console=pipe --boot -- --unit=` + target
	c.nspawn = exec.Command("sh", "-ec", script)
	c.nspawn.Env = append(os.Environ(), "SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1")
	c.nspawn.Stdout, c.nspawn.Stderr = &c.said, &c.said
	c.nspawn.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	require.NoError(c.t, c.nspawn.Start())
}

// powerOff ends the container as a loss of power would.
func (c *computer) powerOff() {
	if c.nspawn == nil || c.nspawn.Process == nil {
		return
	}
	path := filepath.Join(c.dir, "leader")
	if leader, err := os.ReadFile(path); err == nil { // the end of its first process ends all others
		_ = do("kill -KILL " + string(leader))
	} else {
		c.nspawn.Process.Kill()
	}
	c.nspawn.Wait()
	os.Remove(path)
	_ = do(`for top in $(awk '/ - cgroup2 |name=systemd/ {print $5}' /proc/self/mountinfo); do
		find $top/` + c.group() + ` -depth -type d -exec rmdir {} +
	done`)
}

func (c *computer) remove() {
	c.powerOff()
	if c.t.Failed() {
		c.t.Logf("%s said:\n%s", c.name, c.said.String())
	}
	_ = do("ip netns del " + c.name)
	_ = unix.Unmount(c.dir, unix.MNT_DETACH)
}

func (c *computer) awaitBoot(n *network) {
	c.t.Helper()
	eventually(c.t, c.name+" has booted", func() error {
		pid := c.nspawn.Process.Pid
		children, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/children", pid, pid))
		if err != nil {
			return err
		}
		leader := strings.TrimSpace(string(children))
		if leader == "" || strings.Contains(leader, " ") {
			return errors.New("it has not started")
		}
		if err := os.WriteFile(filepath.Join(c.dir, "leader"), []byte(leader), 0o600); err != nil {
			return err
		}
		_, err = n.try(c.name, "systemctl is-active basic.target")
		return err
	})
}

// try runs a command on a computer as root.
func (n *network) try(name, line string) (string, error) {
	out, err := exec.Command(filepath.Join(n.dir, "bin", "ssh"), name, line).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s$ %s: %w\n%s", name, line, err, out)
	}
	return string(out), err
}

// on is try for what has to succeed.
func (n *network) on(name, line string) string {
	n.t.Helper()
	out, err := n.try(name, line)
	if err != nil {
		journal, _ := n.try(name, "journalctl --no-pager -n 60 -u drover; systemctl --no-pager status drover")
		n.t.Fatalf("%v\n%s", err, journal)
	}
	return out
}

// put copies a file of this machine to a computer.
func (n *network) put(name, file, to string) {
	n.t.Helper()
	out, err := exec.Command(filepath.Join(n.dir, "bin", "scp"), file, name+":"+to).CombinedOutput()
	require.NoError(n.t, err, "%s", out)
}

func eventually(t *testing.T, what string, holds func() error) {
	t.Helper()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for late := time.After(patience); ; {
		err := holds()
		if err == nil {
			return
		}
		select {
		case <-late:
			t.Fatalf("%s: not within %s: %v", what, patience, err)
		case <-tick.C:
		}
	}
}

// A machine on which no container boots cannot run the other tests.
func TestComputerBoots(t *testing.T) {
	n := boot(t, "a", "b")
	assert.Equal(t, "b\n", n.on("b", "hostname"))
	n.on("a", "getent hosts b")
}
