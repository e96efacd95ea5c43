package probe

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/internal/base/wait"
)

// The disk is timed with a write of its own, because real writes differ in size, and end once a slow node has lost its
// replicas. The file's content means nothing.
const (
	fileName  = "PROBE"
	syncEvery = 500 * time.Millisecond
)

// timeDisk starts a goroutine that ends with ctx. wait waits for it, unless the disk hangs.
func (p *Prober) timeDisk(ctx context.Context) (await func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		for wait.For(ctx, sys.UntilNext(syncEvery)) == nil {
			if _, active := p.active(); !active || len(p.cfg.Peers.Registered()) < 2 { // there is no peer to compare
				continue
			}
			p.mu.Lock()
			p.monitor.SyncBegan(p.cfg.Now())
			p.mu.Unlock()
			if p.cfg.BeforeSync != nil {
				p.cfg.BeforeSync()
			}
			_ = syncFile(filepath.Join(p.cfg.Dir, fileName)) // the store and Raft report a disk's errors
			p.mu.Lock()
			p.monitor.SyncEnded(p.cfg.Now())
			p.mu.Unlock()
		}
	}()
	return func() {
		select {
		case <-done:
		case <-time.After(time.Second):
		}
	}
}

func syncFile(path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write([]byte{'\n'})
	return errors.Join(err, f.Sync(), f.Close())
}
