package membership

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/cluster/bootstrap"
)

// bootstrapFile is the file in data_dir that holds this server's promises and the outcome of the bootstrap.
const bootstrapFile = "founding.json"

// bootstrapRecord is the content of bootstrapFile.
type bootstrapRecord struct {
	bootstrap.State
	// Done says that raft has had its first entry. If its log is empty after that it was lost.
	Done bool `json:"done"`
}

// load reads the bootstrap file. Only a server that may still bootstrap needs it. One with a Raft log belongs to a
// cluster whatever the file says, and rewrites the file if it is damaged.
func (b *bootstrapper) load() error {
	path := b.dir.Path(bootstrapFile)
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var saved bootstrapRecord
	if err == nil {
		err = json.Unmarshal(data, &saved)
	}
	if err == nil {
		b.saved = saved
		return nil
	}
	isMember := !b.dir.Cluster().IsZero()
	if isMember && (b.raft.HasState() || b.dir.Renewed()) { // a renewed server has promised nothing yet
		again := b.save(bootstrapRecord{Done: true})
		b.log.Warn("the bootstrap file is damaged; "+
			"this node belongs to the cluster and does not need it",
			"file", path, "error", err, "written_anew", again == nil)
		return nil
	}
	hint := "restore it from a backup, or start with an empty data_dir: this node is not a member of a cluster yet"
	if isMember {
		hint = fmt.Sprintf("restore it from a backup; if other nodes of cluster %s serve, start with an empty "+
			"data_dir: there is no raft log in this one, and the node joins as a new member",
			b.dir.Cluster())
	}
	return fmt.Errorf("%s is damaged, and holds this node's bootstrap vote: %w; %s",
		path, err, hint)
}

func (b *bootstrapper) save(r bootstrapRecord) error {
	data, err := json.MarshalIndent(r, "", "  ")
	if err == nil {
		err = datadir.WriteFile(b.dir.Path(bootstrapFile), append(data, '\n'))
	}
	if err == nil {
		b.saved = r
	}
	return err
}

// markDone records that Raft has its first entry; the caller holds mu. If that fails, the next start retries.
func (b *bootstrapper) markDone() {
	if !b.saved.Decided || b.saved.Done {
		return
	}
	done := b.saved
	done.Done = true
	if err := b.save(done); err != nil {
		b.log.Warn("the result of bootstrap could not be saved", "error", err,
			"hint", "free space on the disk of data_dir; the next start saves it")
	}
}

// lostLog reports whether this server had a Raft log and has lost it, so that a leader must add it again.
func (b *bootstrapper) lostLog() bool {
	begins := b.saved.Decided && !b.saved.Done && b.saved.Server == b.server
	return !b.raft.HasState() && !b.dir.Cluster().IsZero() && !begins
}
