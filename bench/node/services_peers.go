package main

import (
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
)

//go:embed peers
var peerFiles embed.FS

var (
	workerd = &side{
		name: "workerd", ack: "fsync of the object's SQLite log, which holds back the response (output gate)",
		installed: func(s *services) error { return s.hasPeer(s.workerd()) }, start: startWorkerd,
	}
	restate = &side{
		name: "Restate", ack: "fsync of the invocation, its state change and its result in the log (RocksDB)",
		installed: restateInstalled, start: startRestate,
	}
	pipelinedRedis = &side{
		name: "pipelined Redis", ack: "fsync of the append-only file (`appendfsync always`)",
		installed: redisInstalled, start: startPipelinedRedis,
	}
)

// onlyLoopback fails if this process could reach another machine. Restate contacts the internet at startup whatever
// its settings say, so no peer from npm starts without this check.
func onlyLoopback() error {
	all, err := net.Interfaces()
	if err != nil {
		return err
	}
	for _, i := range all {
		// Some kernels put tunnel interfaces, which are down, into every namespace.
		if i.Flags&net.FlagLoopback == 0 && i.Flags&net.FlagUp != 0 {
			return fmt.Errorf("the peers need a network namespace with only loopback, but this one has %s", i.Name)
		}
	}
	return nil
}

// The programs are run without the launchers of their packages, so that a kill reaches them.

func (s *services) workerd() string {
	platform := map[string]string{"amd64": "linux-64", "arm64": "linux-arm64"}[runtime.GOARCH]
	return filepath.Join(s.nodeModules, "@cloudflare", "workerd-"+platform, "bin", "workerd")
}

func (s *services) restate() string {
	platform := map[string]string{"amd64": "linux-x64", "arm64": "linux-arm64"}[runtime.GOARCH]
	return filepath.Join(s.nodeModules, "@restatedev", "restate-server-"+platform, "bin", "restate-server")
}

// hasPeer checks that a peer's files exist and that it may start. It does not run the peer.
func (s *services) hasPeer(paths ...string) error {
	for _, path := range paths {
		if _, err := os.Stat(path); err != nil || s.nodeModules == "" {
			return errors.New("on Linux, run `npm install --ignore-scripts --prefix DIR workerd " +
				"@restatedev/restate-server @restatedev/restate-sdk`, and pass `-node-modules DIR/node_modules`")
		}
	}
	return s.notIsolated
}

func restateInstalled(s *services) error {
	if err := s.hasPeer(s.restate(), filepath.Join(s.nodeModules, "@restatedev", "restate-sdk")); err != nil {
		return err
	}
	version, _ := output("node", "--version") // empty without Node.js
	major, _, _ := strings.Cut(strings.TrimPrefix(version, "v"), ".")
	if n, err := strconv.Atoi(major); err != nil || n < 22 {
		return fmt.Errorf("its SDK needs Node.js 22 or later in PATH, found %q", version)
	}
	return nil
}

// preparePeer checks the isolation, and returns a new directory with the peers' source files.
func (b *testbed) preparePeer(r *runner, pkg string) (string, error) {
	if err := onlyLoopback(); err != nil {
		return "", err
	}
	text, err := os.ReadFile(filepath.Join(b.nodeModules, pkg, "package.json"))
	if err != nil {
		return "", err
	}
	var manifest struct{ Version string }
	if err := json.Unmarshal(text, &manifest); err != nil {
		return "", err
	}
	r.note = r.name + ": " + manifest.Version
	dir := filepath.Join(b.dir, r.name)
	return filepath.Join(dir, "peers"), os.CopyFS(dir, peerFiles)
}

func startWorkerd(b *testbed, r *runner) error {
	dir, err := b.preparePeer(r, "workerd")
	if err != nil {
		return err
	}
	r.note += ", a Durable Object with SQLite storage on local disk"
	addresses, err := freeAddresses(1)
	if err != nil {
		return err
	}
	r.overHTTP(addresses[0], entityPath)
	return b.launch(nil, b.workerd(), "serve", filepath.Join(dir, "workerd.capnp"),
		"--socket-addr", "http="+addresses[0], "--directory-path", "disk="+dir)
}

func startRestate(b *testbed, r *runner) error {
	dir, err := b.preparePeer(r, "@restatedev/restate-server")
	if err != nil {
		return err
	}
	r.note += ", a virtual object in TypeScript on one node with default durability"
	modules, err := filepath.Abs(b.nodeModules)
	if err != nil {
		return err
	}
	if err := os.Symlink(modules, filepath.Join(dir, "node_modules")); err != nil {
		return err
	}
	// By default the SDK logs every invocation.
	service, err := b.serve([]string{"RESTATE_LOGGING=WARN"}, "node", filepath.Join(dir, "restate.mjs"))
	if err != nil {
		return err
	}
	addresses, err := freeAddresses(3)
	if err != nil {
		return err
	}
	fabric, admin, ingress := addresses[0], addresses[1], addresses[2]
	config := filepath.Join(dir, "restate.toml")
	if err := os.WriteFile(config, fmt.Appendf(nil, `base-dir = %q
node-name = "bench"
log-filter = "warn"
disable-telemetry = true
listen-mode = "tcp"
bind-address = %q
advertised-address = %q
[admin]
bind-address = %q
[ingress]
bind-address = %q
`, filepath.Join(dir, "data"), fabric, "http://"+fabric, admin, ingress), 0o600); err != nil {
		return err
	}
	if err := b.launch(nil, b.restate(), "--no-logo", "--config-file", config); err != nil {
		return err
	}
	r.overHTTP(ingress, func(counter int, command string) string {
		return "/counter/" + counterID(counter) + "/" + command
	})
	return await(0, func() error {
		_, err := send(http.MethodPost, admin, "/deployments", fmt.Sprintf(`{"uri":%q}`, service))
		return err
	})
}

func redisInstalled(s *services) error {
	if err := inPath("redis-server")(s); err != nil {
		return fmt.Errorf("%w (apt-get install redis-server)", err)
	}
	return nil
}

func startPipelinedRedis(b *testbed, r *runner) error {
	version, err := output("redis-server", "--version")
	if err != nil {
		return err
	}
	r.note = "Redis: " + regexp.MustCompile(`\d+\.\d+\.\d+`).FindString(version)
	_, address, stop, err := startRedis(settings{})
	if err != nil {
		return err
	}
	b.closers = append(b.closers, stop)
	pipeline, _, stop, err := startRedisPipeline(settings{Address: address})
	if err != nil {
		return err
	}
	b.closers = append(b.closers, stop)
	r.first += spread // startRedis has added to the first counter
	r.add = pipeline.ask
	reader := &connections{address: address}
	r.read = func(counter int) (value int64, err error) {
		conn, err := reader.of(0)
		if err != nil {
			return 0, err
		}
		if _, err := fmt.Fprintf(conn, "INCRBY %s 0\r\n", counterID(counter)); err != nil {
			return 0, err
		}
		_, err = fmt.Fscanf(conn.answers, ":%d\n", &value)
		return value, err
	}
	return nil
}
