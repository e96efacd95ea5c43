package datadir

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/droverhq/drover/sharding"
)

// A copy of a data_dir has the node's identity and the addresses of its peers, so it would take the node's place as
// soon as that is down. Its configuration gives it away: a node may move, and a cluster may be renamed, but a node
// that does both at once is meant for another cluster. A node that has only moved is a copy if the original still
// runs at the former address.
//
// Earlier releases stored the cluster's name nowhere. If such a node has moved, the first peer that it meets supplies
// the name.

// settingsFile is not part of the identity, because an earlier release would drop it when it rewrites that file.
const settingsFile = "settings.json"

// Settings are the parts of a node's configuration that say which cluster it is meant for.
type Settings struct {
	Cluster string   `json:"cluster"`
	Join    []string `json:"join"`
	Address string   `json:"address"` // of the transport, as advertised
}

// record is the content of settingsFile.
type record struct {
	Settings
	// Unconfirmed says that the node has moved, and that the cluster's former name is unknown. Settings is then empty.
	Unconfirmed bool `json:"unconfirmed,omitempty"`
	// Copy says that the original node was found running at Address.
	Copy bool `json:"copy,omitempty"`
}

// CopyError says that a data_dir seems to be a copy from another cluster, or of a running node.
type CopyError struct {
	Dir, File string
	Was, Now  string // the cluster's name
	Original  string // the address at which the original was found running, if it was
}

// Error names the original node, or both clusters.
func (e *CopyError) Error() string {
	if e.Original != "" {
		return fmt.Sprintf("data_dir %q is a copy of a node that was found running at %s: it would contact its "+
			"former peers, and could replace the original node", e.Dir, e.Original)
	}
	return fmt.Sprintf("data_dir %q belongs to a node of cluster %q, but this node has cluster = %q and other "+
		"addresses: a copy of a data_dir would contact its former peers, and could replace the original node",
		e.Dir, e.Was, e.Now)
}

// Hint gives the next step.
func (e *CopyError) Hint() string {
	const hint = "to copy data into another cluster, use drover cluster backup and an empty data_dir; "
	if e.Original != "" {
		return hint + "to move a node, stop it before you copy it; only if the original is lost, delete " + e.File
	}
	return hint + "only if this is the original node and its cluster is being renamed, delete " + e.File
}

// CheckSettings returns the error with which RecordSettings would refuse a data_dir. It changes nothing, and leaves
// the faults of the directory itself to Check.
func CheckSettings(path string, node sharding.NodeID, now Settings) error {
	if id, known, err := read(path, node); err == nil && known && !id.Cluster.IsZero() {
		_, err = compareSettings(path, now)
		return err
	}
	return nil
}

// compareSettings returns the stored record, which is empty if there is none.
func compareSettings(path string, now Settings) (was record, err error) {
	file := filepath.Join(path, settingsFile)
	stored, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return was, nil
	} else if err != nil {
		return was, fmt.Errorf("data_dir %q: %w", path, err)
	}
	if err := json.Unmarshal(stored, &was); err != nil {
		return was, fmt.Errorf("%s is damaged (%w): delete it, unless this data_dir is a copy", file, err)
	}
	if was.Copy && was.Address != now.Address {
		return was, &CopyError{Dir: path, File: file, Original: was.Address}
	}
	moved := was.Address != now.Address || !slices.Equal(was.Join, slices.Sorted(slices.Values(now.Join)))
	if moved && was.Cluster != now.Cluster && !was.Unconfirmed {
		return was, &CopyError{Dir: path, File: file, Was: was.Cluster, Now: now.Cluster}
	}
	return was, nil
}

// PredatesSettings reports whether the node has a cluster, and was last run by a release that recorded no settings.
func (d *Dir) PredatesSettings() bool {
	_, err := os.Stat(d.Path(settingsFile))
	id := d.Identity()
	return errors.Is(err, fs.ErrNotExist) && !id.Recorded && !id.Cluster.IsZero()
}

// RecordMove notes that a node whose data_dir predates settings has a new address. ConfirmCluster then decides
// whether it is a copy.
func (d *Dir) RecordMove() error { return d.writeSettings(record{Unconfirmed: true}) }

// DetectCopy asks runsAt about the former address of a node that has moved. If the original runs there, it marks the
// data_dir as a copy, which RecordSettings refuses from then on, even while the original is down.
func (d *Dir) DetectCopy(now Settings, runsAt func(address string) bool) error {
	if d.Cluster().IsZero() {
		return nil
	}
	was, err := compareSettings(d.path, now)
	if err != nil || was.Address == "" || was.Address == now.Address {
		return err
	}
	was.Copy = runsAt(was.Address)
	if !was.Copy {
		return nil
	}
	return d.writeSettings(was)
}

// RecordSettings stores the settings of this start. It returns a *CopyError instead if the node has a cluster, and
// both the cluster's name and an address have changed since the last start, or DetectCopy has marked it.
func (d *Dir) RecordSettings(now Settings) (err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var was record
	if !d.identity.Cluster.IsZero() {
		if was, err = compareSettings(d.path, now); err != nil {
			return err
		}
	}
	if was.Unconfirmed {
		d.unconfirmed = &now
	} else if err := d.writeSettings(record{Settings: now}); err != nil {
		return err
	}
	if next := d.identity; !next.Recorded {
		next.Recorded = true
		return d.store(next)
	}
	return nil
}

// ConfirmCluster takes the name that a peer of the same cluster has for it. After RecordMove, and until a peer has
// agreed, another name than this node's is a *CopyError, which later starts get from RecordSettings.
func (d *Dir) ConfirmCluster(name string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := d.unconfirmed
	switch {
	case d.refused != nil || now == nil:
		return d.refused
	case now.Cluster == name:
		d.unconfirmed = nil
		return d.writeSettings(record{Settings: *now})
	}
	d.refused = errors.Join(&CopyError{Dir: d.path, File: d.Path(settingsFile), Was: name, Now: now.Cluster},
		d.writeSettings(record{Settings: Settings{Cluster: name}}))
	return d.refused
}

func (d *Dir) writeSettings(r record) error {
	r.Join = slices.Sorted(slices.Values(r.Join))
	file := d.Path(settingsFile)
	stored, _ := os.ReadFile(file) // only to save a write
	text, err := json.MarshalIndent(r, "", "  ")
	if text = append(text, '\n'); err != nil || bytes.Equal(text, stored) {
		return err
	}
	if err := WriteFile(file, text); err != nil {
		return fmt.Errorf("data_dir %q cannot be written: %w", d.path, err)
	}
	return nil
}
