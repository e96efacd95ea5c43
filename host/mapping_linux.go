package host

import (
	"encoding/binary"
	"errors"
	"os"
	"runtime"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// pagemap is where the kernel describes each page of this process in eight bytes.
var pagemap = sync.OnceValues(func() (*os.File, error) { return os.Open("/proc/self/pagemap") })

// The size of an entry of the pagemap, and its bits.
const (
	entryBytes = 8

	pagePresent = 1 << 63
	pageSwapped = 1 << 62
	pageOfFile  = 1 << 61
)

// mapping is a memory that begins with a private mapping of an image. The kernel copies a page of it when somebody
// first writes there, be it the guest or the host, and tells which pages are such copies. All others equal the image.
type mapping struct {
	bytes   []byte // the image, and then zeros up to the memory's limit
	entries []byte // of the pagemap, for the image
	cleanup runtime.Cleanup
}

// mapImage returns a memory of so many bytes that begins with the image.
func mapImage(img *image, size int) (*mapping, error) {
	if _, err := pagemap(); err != nil || os.Getpagesize() != imagePage {
		return nil, errors.Join(errors.ErrUnsupported, err)
	}
	b, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return nil, err
	}
	m := &mapping{bytes: b, entries: make([]byte, len(img.pages)*entryBytes)}
	// Whoever closes a runtime need not close its strategies.
	m.cleanup = runtime.AddCleanup(m, func(b []byte) { _ = unix.Munmap(b) }, b)
	if err := overlay(b[:img.bytes], img); err != nil {
		return nil, errors.Join(err, m.close())
	}

	// A sandbox that imitates Linux may have a pagemap that says nothing.
	copy(b, img.pages[0])
	if !m.survey() || m.pristine(0) {
		return nil, errors.Join(errors.ErrUnsupported, m.close())
	}
	return m, nil
}

// overlay writes the image to a file in memory, and maps that over b. The file lasts as long as the mapping.
func overlay(b []byte, img *image) error {
	const name = "drover-image"
	fd, err := unix.MemfdCreate(name, unix.MFD_CLOEXEC)
	if err != nil {
		return err
	}
	file := os.NewFile(uintptr(fd), name)
	defer file.Close()

	if err := file.Truncate(int64(len(b))); err != nil {
		return err
	}
	for i, page := range img.pages {
		if &page[0] == &zeroPage[0] {
			continue
		}
		if _, err := file.WriteAt(page, int64(i)*imagePage); err != nil {
			return err
		}
	}
	_, err = unix.MmapPtr(fd, 0, unsafe.Pointer(&b[0]), uintptr(len(b)),
		unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_FIXED)
	return err
}

// survey asks the kernel about the pages of the image, and tells whether it has answered.
func (m *mapping) survey() bool {
	file, err := pagemap()
	if err == nil {
		first := uintptr(unsafe.Pointer(&m.bytes[0])) / imagePage
		_, err = file.ReadAt(m.entries, int64(first)*entryBytes)
	}
	return err == nil
}

// pristine tells whether nobody had ever written to a page at the last survey: it is the file's own, or was never
// touched. A copy is no file's, and is either present or swapped out.
func (m *mapping) pristine(page int) bool {
	entry := binary.NativeEndian.Uint64(m.entries[page*entryBytes:]) & (pagePresent | pageSwapped | pageOfFile)
	return entry == 0 || entry == pagePresent|pageOfFile
}

// close unmaps the memory. Nobody may touch it afterwards.
func (m *mapping) close() error {
	m.cleanup.Stop()
	return unix.Munmap(m.bytes)
}
