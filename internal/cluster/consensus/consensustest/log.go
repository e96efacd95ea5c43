// Package consensustest writes Raft logs for the tests of packages that may not import raft.
package consensustest

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"

	"github.com/droverhq/drover/internal/protocol"
)

// WriteLog gives the Raft directory of a stopped node a log with one entry.
func WriteLog(dir string, e *protocol.Entry) error {
	data, err := protocol.EncodeEntry(e)
	if err != nil {
		return err
	}
	walDir := filepath.Join(dir, "wal")
	if err := os.MkdirAll(walDir, 0o700); err != nil {
		return err
	}
	log, err := wal.Open(walDir, wal.WithSegmentSize(4096))
	if err != nil {
		return err
	}
	return errors.Join(log.StoreLog(&raft.Log{Index: 1, Term: e.Term, Data: data}), log.Close())
}
