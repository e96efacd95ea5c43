//go:build linux

package fleet

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const slowFsync = 300 * time.Millisecond

// fsyncGate starts processes whose fsync calls wait for its permission, using seccomp_unotify(2). Unlike a tracer, it
// leaves other system calls at full speed, so latencies with and without a slow disk are comparable.
type fsyncGate struct {
	commands chan *exec.Cmd
	started  chan error
	slow     atomic.Int64 // the ID of the process whose calls are delayed, or 0
	delayed  atomic.Int64 // counts those calls
}

// newFsyncGate returns a gate that is never closed, because Pdeathsig would kill processes if its thread ended.
func newFsyncGate() (*fsyncGate, error) {
	g := &fsyncGate{commands: make(chan *exec.Cmd), started: make(chan error)}
	go func() {
		runtime.LockOSThread() // the filter applies to this thread and its children
		listener, err := interceptFsync()
		g.started <- err
		if err != nil {
			runtime.UnlockOSThread()
			return
		}
		go g.serve(listener)
		for cmd := range g.commands {
			g.started <- cmd.Start()
		}
	}()
	return g, <-g.started
}

// start starts the command behind the gate. A nil gate starts it normally.
func (g *fsyncGate) start(cmd *exec.Cmd) error {
	if g == nil {
		return cmd.Start()
	}
	g.commands <- cmd
	return <-g.started
}

func interceptFsync() (listener uintptr, err error) {
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the system call
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FSYNC, Jt: 2},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	listener, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER,
		unix.SECCOMP_FILTER_FLAG_NEW_LISTENER|unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV,
		uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return 0, fmt.Errorf("cannot intercept fsync, which needs seccomp and Linux 5.19: %w", errno)
	}
	return listener, nil
}

// seccompRequest and seccompResponse are the kernel's seccomp_notif and seccomp_notif_resp.
type (
	seccompRequest struct {
		ID     uint64
		Thread uint32
		_      [68]byte
	}
	seccompResponse struct {
		ID    uint64
		_     [12]byte
		Flags uint32
	}
)

func (g *fsyncGate) serve(listener uintptr) {
	for {
		var r seccompRequest
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_RECV,
			uintptr(unsafe.Pointer(&r)))
		if errno == unix.EINTR || errno == unix.ENOENT { // a signal interrupted this thread or the caller
			continue
		}
		if errno != 0 {
			panic(fmt.Errorf("cannot receive an intercepted fsync: %w", errno))
		}
		permit := func() { // fails only if the caller was killed
			response := seccompResponse{ID: r.ID, Flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
			unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&response)))
		}
		if _, err := os.Stat(fmt.Sprintf("/proc/%d/task/%d", g.slow.Load(), r.Thread)); err != nil {
			permit()
			continue
		}
		g.delayed.Add(1)
		time.AfterFunc(slowFsync, permit)
	}
}
