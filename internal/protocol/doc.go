// Package protocol holds the control messages, data frames and Raft log entries of a cluster, with their encodings and
// versions (docs/internals/protocol.md). The messages of replication are in package replication. It holds no behaviour:
// coordinator, region and transport give it meaning.
//
// Control messages and log entries are CBOR with integer keys (core deterministic),
// so fields can be added and unknown ones are skipped. Data frames, the hot path,
// are a fixed binary form (data.go). Both begin with a version.
//
// # Versions
//
// Servers of two releases run side by side during an upgrade, and what one of them cannot read would end it. So the
// replicated state has an active version, and nothing is written that a later version has brought. Members say when
// they register which versions they read; once all do, the log activates the next one.
//
// Who adds something to what is written:
//
//  1. raises Version, once a release, and says in docs/operations/upgrade.md what the version brings;
//  2. gives a new kind of entry or frame its version in kinds.go, where the table asks for one: before that version is
//     active EncodeEntry and AppendFrameUnder refuse it;
//  3. tags a new field of an entry, or of the state's snapshot, with since:"N". Before version N is active it is left
//     out of entries, and a snapshot that has a value for it is an error. Fields of frames need no tag: an older
//     receiver skips them.
//
// A machine asks State.Version before it proposes what is new, or puts something new into the state because of an
// old kind of entry.
package protocol
