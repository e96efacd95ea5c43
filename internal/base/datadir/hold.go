package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// A lock can be lost without a word: somebody deletes the lock file, a network file system forgets the lock while the
// network is cut. Two processes on one raft log would each vote in the same term. So the holder looks again and again.
// What gives another process away is either its lock or the identity file, which every process writes when it opens
// the directory.

// CheckEvery is how often the holder looks whether the directory is still its own.
const CheckEvery = 5 * time.Second

// errLocked says that another process has the lock.
var errLocked = errors.New("it is locked")

// ErrTaken says that another process has opened the directory.
var ErrTaken = errors.New("another drover process has taken it")

// Watch looks every so often whether the directory is still this process's, until it is closed. lost is told once,
// with an error that wraps ErrTaken.
func (d *Dir) Watch(every time.Duration, lost func(error)) {
	go func() {
		tick := time.NewTicker(every)
		defer tick.Stop()
		for {
			select {
			case <-d.closed:
				return
			case <-tick.C:
			}
			if err := d.Check(); errors.Is(err, ErrTaken) {
				lost(err)
				return
			} // any other error says nothing about the lock, and whoever writes there will meet it too
		}
	}()
}

// Check looks whether the directory is still this process's. Where its lock is gone and nobody else has come, it takes
// the lock again.
func (d *Dir) Check() error {
	d.locking <- struct{}{}
	defer func() { <-d.locking }()
	select {
	case <-d.closed:
		return nil
	default:
	}
	if err := d.relock(); err != nil {
		return err
	}
	b, err := os.ReadFile(filepath.Join(d.path, idFile))
	if err != nil {
		return fmt.Errorf("data_dir %q: %w", d.path, err)
	}
	var now Identity
	if err := json.Unmarshal(b, &now); err != nil {
		return fmt.Errorf("%s is damaged: %w", filepath.Join(d.path, idFile), err)
	}
	if n := len(now.Past); n == 0 || now.Past[n-1] != d.incarnation {
		return d.taken()
	}
	return nil
}

// relock takes the lock that it should have: of the file that is there now.
func (d *Dir) relock() error {
	path := filepath.Join(d.path, lockFile)
	mine, err := d.lock.Stat()
	if err != nil {
		return fmt.Errorf("data_dir %q: %w", d.path, err)
	}
	there, err := os.Stat(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("data_dir %q: %w", d.path, err)
	}
	if err == nil && os.SameFile(mine, there) {
		return d.flock(d.lock)
	}
	lock, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return fmt.Errorf("data_dir %q: %w", d.path, err)
	}
	if err := d.flock(lock); err != nil {
		return errors.Join(err, lock.Close())
	}
	old := d.lock
	d.lock = lock
	return errors.Join(writePID(lock), old.Close())
}

// Patience is how long a disk may take to answer before it counts as hanging. Such a one holds up Close no longer.
const Patience = 3 * time.Second

// Close frees the lock. It is called once.
func (d *Dir) Close() error {
	close(d.closed)
	select {
	case d.locking <- struct{}{}:
		defer func() { <-d.locking }()
		return d.lock.Close()
	case <-time.After(Patience):
		return fmt.Errorf("data_dir %q does not answer: its lock is freed when the process ends", d.path)
	}
}

// flock locks a file, which changes nothing where this process has the lock.
func (d *Dir) flock(f *os.File) error {
	err := tryLock(f, false)
	if errors.Is(err, errLocked) {
		return d.taken()
	}
	if err != nil {
		return fmt.Errorf("data_dir %q cannot be locked: %w", d.path, err)
	}
	return nil
}

func (d *Dir) taken() error {
	return fmt.Errorf("data_dir %q is no longer locked by this node: %w%s. Two processes would corrupt its raft "+
		"log, so this one stops. Give each node a data_dir of its own, on a local disk, and delete no LOCK file",
		d.path, ErrTaken, holder(d.path))
}

// writePID names the holder for whoever finds the directory locked.
func writePID(lock *os.File) error {
	err := lock.Truncate(0)
	if err == nil {
		_, err = lock.WriteAt(fmt.Appendf(nil, "%d\n", os.Getpid()), 0)
	}
	return err
}
