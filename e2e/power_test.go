//go:build linux

package e2e

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/droverhq/drover/internal/testkit/seeded"
)

// A machine that loses power loses what its kernel has not written to the disk yet. To see that with a real node, the
// node's data_dir gets an ext4 file system of its own, in a file. The kernel can shut such a file system down as a
// power cut does: what was not synced is gone, a sync under way ends in the middle, and the next mount has to repair
// the file system from its journal.
//
// What a disk has in a cache of its own is not lost here: the kernel asks each disk to write that, and Drover has no
// part in it.

// powered are the disks of a test's nodes.
type powered struct {
	t      *testing.T
	images string
}

// supplyPower gives the test mounts that nobody else sees. They go with the test, however it ends. It skips the
// test where the machine has no such thing, and fails with ALL_NAMESPACES=1.
func supplyPower(t *testing.T) *powered {
	t.Helper()
	skipIfShort(t)
	missing := func(why string) {
		if os.Getenv("ALL_NAMESPACES") != "" {
			t.Fatal(why)
		}
		t.Skip(why)
	}
	if os.Geteuid() != 0 {
		missing("only root can cut the power of a file system")
	}
	for tool, of := range map[string]string{"mkfs.ext4": "e2fsprogs", "mount": "mount"} {
		if _, err := exec.LookPath(tool); err != nil {
			missing(tool + " is missing: apt-get install " + of)
		}
	}
	p := &powered{t: t, images: t.TempDir()}
	// The test keeps its thread, so that the nodes that it starts see its mounts.
	// It must give the thread back, or Go ends it. Pdeathsig would then kill the nodes that other tests started on it.
	runtime.LockOSThread()
	keep := func(path string) int {
		f, err := os.Open(path)
		require.NoError(t, err)
		t.Cleanup(func() { f.Close() })
		return int(f.Fd())
	}
	mounts, root, dir := keep("/proc/thread-self/ns/mnt"), keep("/"), keep(".")
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		runtime.UnlockOSThread()
		missing("no mounts of its own for the test: " + err.Error())
	}
	t.Cleanup(func() {
		require.NoError(t, unix.Setns(mounts, unix.CLONE_NEWNS)) // which resets both directories
		require.NoError(t, unix.Fchdir(root))
		require.NoError(t, unix.Chroot("."))
		require.NoError(t, unix.Fchdir(dir))
		runtime.UnlockOSThread()
	})
	require.NoError(t, unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	require.NoError(t, unix.Mount("none", p.images, "tmpfs", 0, ""))
	t.Cleanup(func() { require.NoError(t, unix.Unmount(p.images, unix.MNT_DETACH)) })
	return p
}

// plug gives a node that has not started yet a disk of its own.
func (p *powered) plug(n *node) {
	p.t.Helper()
	image, err := os.Create(p.image(n))
	require.NoError(p.t, err)
	require.NoError(p.t, image.Truncate(1<<30))
	require.NoError(p.t, image.Close())
	p.run("mkfs.ext4", "-q", "-F", "-m", "0", image.Name())
	require.NoError(p.t, os.MkdirAll(n.data(), 0o700))
	p.mount(n)
	p.t.Cleanup(func() { require.NoError(p.t, unix.Unmount(n.data(), unix.MNT_DETACH)) })
	require.NoError(p.t, os.Chmod(n.data(), 0o700))
	cache := filepath.Join(n.data(), "cache")
	require.NoError(p.t, os.CopyFS(cache, os.DirFS(warmCache)))
	require.NoError(p.t, os.Chmod(cache, 0o700))
	p.run("sync", "-f", cache)
}

func (p *powered) image(n *node) string { return filepath.Join(p.images, n.name) }

func (p *powered) mount(n *node) { p.t.Helper(); p.run("mount", "-o", "loop", p.image(n), n.data()) }

func (p *powered) run(name string, args ...string) {
	p.t.Helper()
	out, err := exec.CommandContext(p.t.Context(), name, args...).CombinedOutput()
	require.NoError(p.t, err, "%s %v: %s", name, args, out)
}

// cut takes the power from a node that runs. Its disk is back afterwards, with what was synced. Of the rest the kernel
// has written some files already, one time in two.
//
// The process stands still before its disk does, or waits for it. For as long as the kernel shuts a file system down it
// may say that something was synced that is lost: a machine without power would tell nobody.
func (p *powered) cut(n *node) {
	p.t.Helper()
	if seeded.N(2) == 0 {
		require.NoError(p.t, filepath.WalkDir(n.data(), func(path string, e fs.DirEntry, err error) error {
			if err != nil || !e.Type().IsRegular() || seeded.N(2) == 0 {
				return nil //nolint:nilerr // the node removes files meanwhile
			}
			if f, err := os.Open(path); err == nil {
				_ = f.Sync()
				_ = f.Close()
			}
			return nil
		}))
	}
	n.halt("TD")
	p.shutdown(n.data())
	n.kill()
	require.NoError(p.t, unix.Unmount(n.data(), 0))
	p.mount(n)
}

// fill takes all the room that is left on a node's disk. Whoever removes the file gives it back.
func (p *powered) fill(n *node) (file string) {
	p.t.Helper()
	f, err := os.Create(filepath.Join(n.data(), "filler"))
	require.NoError(p.t, err)
	defer f.Close()
	size := int64(0)
	for more := int64(1 << 30); more >= 1<<10; {
		if err := unix.Fallocate(int(f.Fd()), 0, size, more); err != nil {
			require.ErrorIs(p.t, err, unix.ENOSPC)
			more /= 2
			continue
		}
		size += more
	}
	return f.Name()
}

// What <linux/ext4.h> says of shutting a file system down.
const (
	ext4Shutdown   = 0x8004587d // EXT4_IOC_SHUTDOWN
	ext4NoLogFlush = 2          // EXT4_GOING_FLAGS_NOLOGFLUSH
)

func (p *powered) shutdown(at string) {
	p.t.Helper()
	dir, err := os.Open(at)
	require.NoError(p.t, err)
	defer dir.Close()
	require.NoError(p.t, unix.IoctlSetPointerInt(int(dir.Fd()), ext4Shutdown, ext4NoLogFlush))
}

// The power cut itself: what was synced is there, and what was not is gone.
func TestPowerCut(t *testing.T) {
	p := supplyPower(t)
	n := newCluster(t).add("a")
	p.plug(n)
	write := func(name string, sync bool) {
		f, err := os.Create(filepath.Join(n.data(), name))
		require.NoError(t, err)
		_, err = f.WriteString(name)
		require.NoError(t, err)
		if sync {
			require.NoError(t, f.Sync())
		}
		require.NoError(t, f.Close())
	}
	write("synced", true)
	write("unsynced", false)
	p.shutdown(n.data())
	require.NoError(t, unix.Unmount(n.data(), 0))
	p.mount(n)
	is, err := os.ReadFile(filepath.Join(n.data(), "synced"))
	require.NoError(t, err)
	require.Equal(t, "synced", string(is))
	require.NoFileExists(t, filepath.Join(n.data(), "unsynced"))
}

// A story with power cuts may get a thread that has started the nodes of another story. Those outlive it.
func TestPowerCutsSpareOtherStories(t *testing.T) {
	skipIfShort(t)
	other := exec.Command("sleep", "1")
	other.SysProcAttr = &unix.SysProcAttr{Pdeathsig: unix.SIGKILL}
	t.Run("story", func(t *testing.T) {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		require.NoError(t, other.Start())
		supplyPower(t)
	})
	require.NoError(t, other.Wait())
}
