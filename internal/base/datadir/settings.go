package datadir

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
)

// A copy of a data_dir has the node's identity and the addresses of its peers, so it would take the node's place as
// soon as that is down. Its configuration gives it away: a node may move, and a cluster may be renamed, but a node
// that does both at once is meant for another cluster.

// settingsFile is not part of the identity, because an earlier release would drop it when it rewrites that file.
const settingsFile = "settings.json"

// Settings are the parts of a node's configuration that say which cluster it is meant for.
type Settings struct {
	Cluster string   `json:"cluster"`
	Join    []string `json:"join"`
	Address string   `json:"address"` // of the transport, as advertised
}

// CopyError says that a data_dir seems to be a copy from another cluster.
type CopyError struct {
	Dir, File string
	Was, Now  string // the cluster's name
}

// Error names both clusters.
func (e *CopyError) Error() string {
	return fmt.Sprintf("data_dir %q belongs to a node of cluster %q, but this node has cluster = %q and other "+
		"addresses: a copy of a data_dir would contact its former peers, and could replace the original node",
		e.Dir, e.Was, e.Now)
}

// Hint gives the next step.
func (e *CopyError) Hint() string {
	return "to copy data into another cluster, use drover backup and an empty data_dir; if this is the original " +
		"node and its cluster is being renamed, delete " + e.File
}

// RecordSettings stores the settings of this start. It returns a *CopyError instead if the node has a cluster, and
// both the cluster's name and an address have changed since the last start.
func (d *Dir) RecordSettings(now Settings) error {
	now.Join = slices.Sorted(slices.Values(now.Join))
	file := d.Path(settingsFile)
	stored, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("data_dir %q: %w", d.path, err)
	}
	if err == nil && !d.Cluster().IsZero() {
		var was Settings
		if err := json.Unmarshal(stored, &was); err != nil {
			return fmt.Errorf("%s is damaged (%w): delete it, unless this data_dir is a copy", file, err)
		}
		if was.Cluster != now.Cluster && (was.Address != now.Address || !slices.Equal(was.Join, now.Join)) {
			return &CopyError{Dir: d.path, File: file, Was: was.Cluster, Now: now.Cluster}
		}
	}
	text, err := json.MarshalIndent(now, "", "  ")
	if text = append(text, '\n'); err != nil || bytes.Equal(text, stored) {
		return err
	}
	if err := WriteFile(file, text); err != nil {
		return fmt.Errorf("data_dir %q cannot be written: %w", d.path, err)
	}
	return nil
}
