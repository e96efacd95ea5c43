package journal

// eraseKey never has a value.
const eraseKey = "\xff\xffe"

// Erase returns a row that asks each replica to remove the shard's deleted and overwritten data from its files. It
// deletes a key that does not exist, so older releases and other engines ignore it. In a split it follows its entity.
// Without an entity it is no purge, and the erasure waits for the next one.
func Erase(entity string) Row { return Row{Entity: entity, Key: []byte(eraseKey)} }

// IsErase reports whether a row comes from Erase.
func IsErase(r Row) bool { return r.Value == nil && string(r.Key) == eraseKey }
