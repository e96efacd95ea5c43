package dev

import (
	"context"
	"os"
	"path/filepath"
)

// A named type follows its file TYPE.jsonl, but names may also be put by hand. So only the edits of the file are
// synced. They are found by a copy of the file as it was last synced, which lies with the cluster's data.

// syncNames syncs the file of each named type, if that exists, and has changed or is new to this session.
func (s *session) syncNames(ctx context.Context) {
	for _, t := range s.types {
		path := filepath.Join(filepath.Dir(s.config), t.Name+".jsonl")
		text, err := os.ReadFile(path)
		was, synced := s.synced[path]
		unchanged := synced && was == string(text)
		if !t.Worker.Named || err != nil || unchanged {
			continue
		}
		ok, err := s.syncEdits(ctx, t.Name, text)
		if err != nil {
			s.console.say("cannot sync the names in %s: %v", path, err)
		} else if ok {
			s.synced[path] = string(text)
			s.console.say("synced the names in %s", path)
		}
	}
}

// syncEdits reports whether the cluster has taken the text of a type's file.
func (s *session) syncEdits(ctx context.Context, typeName string, text []byte) (bool, error) {
	last := filepath.Join(s.dataDir(0), "synced-"+typeName+".jsonl")
	next, previous := last+".next", last
	if _, err := os.Stat(last); err != nil {
		previous = os.DevNull
	}
	if err := os.WriteFile(next, text, 0o600); err != nil {
		return false, err
	}
	if !s.change(ctx, "shard", "sync", "--delete", "--confirm", "--previous", previous, "--", typeName, next) {
		return false, nil
	}
	return true, os.Rename(next, last)
}
