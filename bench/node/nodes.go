package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/net/pki"
	"github.com/droverhq/drover/sharding"
)

// twoNodes starts a node whose callers send, and one that has the entities.
func (s *stage) twoNodes(dir string, tls bool) error {
	name := "without TLS"
	caller := nodeFile{name: "caller", roles: []string{"coordinator"}}
	host := nodeFile{name: "host", roles: []string{"host"}}
	if tls {
		name, caller.authority = "mutual TLS", filepath.Join(dir, "authority")
		if _, err := pki.CreateAuthority(caller.authority, "drover", time.Now()); err != nil {
			return err
		}
		host.authority = caller.authority
	}
	first := s.node(dir, caller)
	host.join, _ = addressesOf(first)
	s.plays(name, first, s.node(dir, host))
	return s.failed
}

// nodeFile is what differs between the files of nodes.
type nodeFile struct {
	name      string
	roles     []string
	join      string
	authority string // directory; empty is without TLS
	keeps     string // persistence of the counters, to which messages go then; empty: they go to the scales
	shards    int    // of the counters that keep their values; 0: the usual number
	database  string // URL, for persistence = "postgres"
}

func launchNode(dir string, f nodeFile) (*process, error) {
	s, err := f.write(dir)
	if err != nil {
		return nil, err
	}
	return launch("drover", s)
}

// write makes a directory for the node, and gives what starts it, as often as it is wanted.
func (f nodeFile) write(dir string) (s settings, err error) {
	own, err := os.MkdirTemp(dir, f.name)
	if err != nil {
		return s, err
	}
	join := ""
	if f.join != "" {
		join = fmt.Sprintf("%q", f.join)
	}
	text := fmt.Sprintf("name = %q\ndata_dir = %q\nroles = [\"%s\"]\n[gossip]\nbind = \"127.0.0.1:0\"\njoin = [%s]\n",
		f.name, filepath.Join(own, "data"), strings.Join(f.roles, `", "`), join)
	text += "[transport]\nbind = \"127.0.0.1:0\"\n[http]\naddress = \"127.0.0.1:0\"\n"
	if f.database != "" {
		text += fmt.Sprintf("[postgres]\nurl = %q\n", f.database)
	}
	for _, t := range []string{"scale", "counter"} {
		text += fmt.Sprintf("[[type]]\nname = %q\nentity = %q\nrole = \"host\"\n", t, t)
	}
	if f.keeps != "" { // of the last type, the counter
		text += fmt.Sprintf("persistence = %q\n", f.keeps)
		if f.shards > 0 {
			text += fmt.Sprintf("shards = %d\n", f.shards)
		}
	} else {
		text += inMemory + "\n"
	}
	if f.authority != "" {
		id := pki.Identity{Cluster: "drover", Node: sharding.NodeID(f.name), Roles: f.roles}
		files, err := pki.CreateNode(f.authority, own, id, []string{"127.0.0.1"}, time.Now())
		if err != nil {
			return s, err
		}
		text += fmt.Sprintf("[tls]\nca = %q\ncert = %q\nkey = %q\n",
			filepath.Join(f.authority, pki.AuthorityCert), files.Cert, files.Key)
	}
	s = settings{Config: filepath.Join(own, "node.toml"), Counters: f.keeps != ""}
	return s, os.WriteFile(s.Config, []byte(text), 0o600)
}
