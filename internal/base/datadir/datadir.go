// Package datadir owns a node's data_dir: its lock, and the identities that outlive a process.
package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/droverhq/drover/sharding"
)

// Identity is what data_dir remembers of the node. It is written whole, synced, and renamed into place.
type Identity struct {
	V int `json:"v"`
	// whose directory it is; files of the first releases lack it, until they are opened
	Node sharding.NodeID `json:"node,omitempty"`
	// of the raft server: a wiped disk is another server, whatever its name
	Server  sharding.Incarnation `json:"server"`
	Store   sharding.Incarnation `json:"store"`   // of the store of entities: likewise
	Cluster sharding.Incarnation `json:"cluster"` // zero until the node belongs to a cluster
	// Past lists earlier incarnations, newest last, at most maxPast. Whoever holds the lock knows that they are dead.
	Past []sharding.Incarnation `json:"past"`
	// Recorded says that settingsFile was written, so that an operator has deleted it if it is missing. Earlier
	// releases drop the field.
	Recorded bool `json:"recorded,omitempty"`
	// Sum is the checksum of the file without it, see withSum; files of the first releases lack it.
	Sum string `json:"sum"`
}

const (
	version  = 1
	maxPast  = 8
	lockFile = "LOCK"
	idFile   = "node.json"

	unfinished = ".new-" // begins the name of a file that is being written

	restoreHint = "restore it from a backup; with an empty data_dir the node joins as a new one, and `drover cluster " +
		"forget` drops the old"
)

// RaftDir is the name of the directory, below data_dir, of the raft server's log and snapshots.
const RaftDir = "raft"

// Dir is an open, locked data_dir. Its methods may be called from any goroutine.
type Dir struct {
	path        string
	incarnation sharding.Incarnation
	renewed     bool          // see Renewed
	closed      chan struct{} // closed by Close

	locking chan struct{} // full: somebody works with lock, for as long as the disk takes
	lock    *os.File

	mu          sync.Mutex
	identity    Identity
	unconfirmed *Settings // of this start, until a peer has confirmed the cluster's name
	refused     error     // once a peer has had another name
}

// Open creates path (0700) where needed, locks it and reads its identity, making one on first use, with a fresh
// incarnation noted before it is used. A directory in use, one that cannot be written (full disk, permissions), a torn
// identity and the directory of another node than the one of this name are errors that say so: a copied directory
// would make two raft servers with one identity, which may each vote in the same term.
func Open(path string, node sharding.NodeID) (*Dir, error) {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, fmt.Errorf("data_dir %q cannot be made: %w", path, err)
	}
	lock, err := os.OpenFile(filepath.Join(path, lockFile), os.O_RDWR|os.O_CREATE, 0o600)
	if errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf("data_dir %q cannot be written: %w; give the directory to the user that runs this node",
			path, err)
	}
	if err != nil {
		return nil, fmt.Errorf("data_dir %q: %w", path, err)
	}
	d := &Dir{
		path:        path,
		incarnation: sharding.NewIncarnation(),
		closed:      make(chan struct{}),
		locking:     make(chan struct{}, 1),
		lock:        lock,
	}
	if err := tryLock(lock, false); err != nil {
		lock.Close()
		if errors.Is(err, errLocked) {
			return nil, fmt.Errorf("data_dir %q is in use by another drover process%s: "+
				"stop it, or give this node a data_dir of its own", path, holder(path))
		}
		return nil, fmt.Errorf("data_dir %q cannot be locked: %w", path, err)
	}
	d.sweep()
	if err := d.load(node); err != nil {
		lock.Close()
		return nil, err
	}
	if err := writePID(lock); err != nil {
		lock.Close()
		return nil, fmt.Errorf("data_dir %q cannot be written: %w", path, err)
	}
	return d, nil
}

// sweep removes what a process was writing when it was killed. Only whoever holds the lock writes here.
func (d *Dir) sweep() {
	for _, dir := range []string{"", "*"} {
		left, _ := filepath.Glob(filepath.Join(d.path, dir, unfinished+"*")) // the pattern is a constant
		for _, f := range left {
			_ = os.Remove(f) // it only takes room
		}
	}
}

func holder(path string) string {
	b, err := os.ReadFile(filepath.Join(path, lockFile))
	if pid := strings.TrimSpace(string(b)); err == nil && pid != "" {
		return " (pid " + pid + ")"
	}
	return ""
}

// read gives the identity that path remembers, if it is one for this node; false: there is none yet. It writes
// nothing.
func read(path string, node sharding.NodeID) (id Identity, known bool, err error) {
	file, log := filepath.Join(path, idFile), filepath.Join(path, RaftDir)
	b, err := os.ReadFile(file)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		// A server of a new name on an old log would bring the entries of one cluster into another.
		if _, err := os.Lstat(log); err == nil {
			return id, false, fmt.Errorf("%s is gone, though there is a raft log in %s: %s", file, log, restoreHint)
		}
		return id, false, nil
	case err != nil:
		return id, false, fmt.Errorf("data_dir %q: %w", path, err)
	}
	if err := json.Unmarshal(b, &id); err != nil {
		return id, false, fmt.Errorf("%s is damaged (%w): %s", file, err, restoreHint)
	}
	if !isWhole(b) {
		return id, false, fmt.Errorf("%s is damaged (checksum mismatch): %s", file, restoreHint)
	}
	if id.V != version && id.V != 0 {
		return id, false,
			fmt.Errorf("%s has version %d, this drover reads version %d: it was written by another release", file, id.V,
				version)
	}
	if id.V == 0 || id.Server.IsZero() || id.Store.IsZero() {
		return id, false, fmt.Errorf("%s is damaged (it lacks the version or an identity): %s", file, restoreHint)
	}
	if of := id.Node; of != "" && of != node {
		return id, false,
			fmt.Errorf("data_dir %q belongs to node %q, this node is %q: give each node a data_dir of its own "+
				"(an empty one for a new node, never a copy); a node keeps its name for the life of its data_dir: name = %q", path, of, node, of)
	}
	return id, true, nil
}

func (d *Dir) load(node sharding.NodeID) error {
	next, known, err := read(d.path, node)
	if err != nil {
		return err
	}
	if !known {
		next = Identity{V: version, Server: sharding.NewIncarnation(), Store: sharding.NewIncarnation()}
	}
	if known && d.lostLog() {
		// The server of the old name may have voted, and acknowledged entries, of which nothing here knows any more.
		next.Server, d.renewed = sharding.NewIncarnation(), true
	}
	next.Node = node
	next.Past = append(append([]sharding.Incarnation(nil), next.Past...), d.incarnation)
	if n := len(next.Past) - maxPast - 1; n > 0 {
		next.Past = next.Past[n:]
	}
	return d.store(next)
}

// lostLog says whether the directory has no raft log. A node that never had one can take another server's name as
// well.
func (d *Dir) lostLog() bool {
	files, err := os.ReadDir(d.Path(RaftDir))
	return errors.Is(err, fs.ErrNotExist) || err == nil && len(files) == 0
}

// Renewed says whether Open found the identity of a raft server without its log, and gave the directory another.
func (d *Dir) Renewed() bool { return d.renewed }

func (d *Dir) store(next Identity) error {
	next.Sum = ""
	b, err := json.MarshalIndent(next, "", "  ")
	if err != nil {
		return err
	}
	if err := WriteFile(filepath.Join(d.path, idFile), withSum(append(b, '\n'))); err != nil {
		return fmt.Errorf("data_dir %q cannot be written: %w", d.path, err)
	}
	d.identity = next
	return nil
}

// Path joins names to the directory.
func (d *Dir) Path(names ...string) string {
	return filepath.Join(append([]string{d.path}, names...)...)
}

// Incarnation is this process's.
func (d *Dir) Incarnation() sharding.Incarnation { return d.incarnation }

// Identity gives what is remembered.
func (d *Dir) Identity() Identity {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.identity
}

// Cluster gives the cluster that the node belongs to; zero: none yet.
func (d *Dir) Cluster() sharding.Incarnation { return d.Identity().Cluster }

// Supersedes lists the earlier incarnations of this directory's node: they are dead, because this process holds the
// lock.
func (d *Dir) Supersedes() []sharding.Incarnation {
	past := d.Identity().Past
	return past[: len(past)-1 : len(past)-1]
}

// SetCluster remembers the cluster that the node belongs to. Another one than before is an error.
func (d *Dir) SetCluster(id sharding.Incarnation) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.identity.Cluster == id {
		return nil
	}
	if !d.identity.Cluster.IsZero() {
		return fmt.Errorf("data_dir %q belongs to cluster %s, this one is %s: correct gossip.join, or start with an "+
			"empty data_dir", d.path, d.identity.Cluster, id)
	}
	next := d.identity
	next.Cluster = id
	return d.store(next)
}

// SetStore records the ID of the store: one that was there when the node first opened the directory, or a new one.
func (d *Dir) SetStore(id sharding.Incarnation) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	next := d.identity
	next.Store = id
	return d.store(next)
}

// WriteFile writes a file whole or not at all: into a temporary one, synced, renamed, and the directory synced. Mode
// 0600.
func WriteFile(path string, data []byte) error {
	f, err := os.CreateTemp(filepath.Dir(path), unfinished+"*")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name()) // a no-op once renamed
	if _, err = f.Write(data); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(path))
}
