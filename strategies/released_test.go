package strategies_test

import (
	"crypto/sha256"
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/strategies"
)

// The names of built-in modules, of this release and of those that the logs of living clusters name.
func TestNameOf(t *testing.T) {
	digests := map[string]string{ // as the first release built them
		"6f53e02204a7b99c8316f6027e74367f994264a2466e1f7aa2c0a4dd64c8baa7": "hash",
		"8b97ff4367f536258a6e28a7882b49c476db872955c1b324f7313905c4c09d60": "leastshard",
		"ad1ef05e165701d6bb9324366cb097481b4ef7de9d1831492b72500ce78722d1": "rendezvous",
		// as revision 8718fb5 built them
		"dc366a323d169453fca70f0c8a270f0cff45b22939140a00f77289a14f247064": "hash",
		"78201cd59d11165d800ee27e9f6ecf3a5fe29868b27d10cd2a5d928c6c39dcd5": "leastshard",
		"9764043cd6d2ee6786cdb21eed839bf462a35a369c50fb76bb152917e5695b01": "rendezvous",
		// as revision e9a7720 built them
		"d7620e4faa3f46c338cd5fc6b17a6ac1e7bb695d8af1c5aff636f6b975d9bd88": "hash",
		"43798f44e77c786aee021647a427fdb29050d0fc73597f931f266dc68a5f4c52": "leastshard",
		"cc7e93c15be7f4b48d8c59a0b418f27dfb7b0c03a496449fb47cecb47791bd4b": "rendezvous",
		// as revision 0866833 built them
		"3498d1937b7adeff858f085bdd5b3bd6870ae3a4d6fd41ef6661a744f0a0904c": "balanced",
		"eec41b32f947092e5510b3df37b29ce4872e9fc5d5f0d1bcb005f7ee43fba35b": "hash",
		"fbf0d4a081dec0f4466a3fabab5643c3ad713ec7ef5f8cd546f638edf219bc1c": "leastshard",
		"127b2af590eae7c9389593d978f0a2e70e0e8f63151bc0383ae919fbde084dc9": "rendezvous",
		// as revision 228b8c0 built them
		"12d0f98590a44dccdc048b6c1e02780371fd331a1ac57505a8a001fd772d4d63": "balanced",
		"90d0a5bbd08f950ec5f9fde9eac90d66aeefd3bc5f5368984c31853ce21c0811": "hash",
		"ebc21daffe0c749fc5a3231f50f63867d78d39bd2f0989c0d3c4bb3e01a1eda4": "leastshard",
		"608115cb36f1e4f4129c19c6fd4da0a02631ecd0a43d081e06669e2782b555c1": "rendezvous",
		// as revision 4072222 built it
		"ae9f560ecc37773bf6db03c9faed3e296073c73536926a261675a482d6bd1075": "balanced",
	}
	for _, name := range strategies.Names() {
		_, digest, _ := strategies.Builtin(name)
		digests[digest] = name
	}
	for digest, want := range digests {
		b, err := hex.DecodeString(digest)
		require.NoError(t, err)
		name, ok := strategies.NameOf([32]byte(b))
		assert.True(t, ok)
		assert.Equal(t, want, name)
		module, ok := strategies.Module([32]byte(b))
		_, current, _ := strategies.Builtin(name)
		assert.Equal(t, digest == current, ok, "the program has only its own modules: %s %s", name, digest)
		assert.Equal(t, ok, sha256.Sum256(module) == [32]byte(b))
	}
	_, ok := strategies.NameOf([32]byte{1})
	assert.False(t, ok)
	_, ok = strategies.Module([32]byte{1})
	assert.False(t, ok)
}
