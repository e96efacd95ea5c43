// Package malloc returns freed C memory to the operating system. It imports nothing of Drover.
//
// In a build with cgo, Pebble allocates its memtables and its block cache with malloc. glibc keeps freed memory in the
// arena that it came from, and the next database allocates on other threads, from other arenas. Without Trim, a
// process therefore grows by about one memtable each time it reopens its store.
package malloc
