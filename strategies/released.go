package strategies

import (
	"encoding/hex"
	"sync"
)

// released are the modules of earlier releases, by digest. A cluster's log goes on naming them after an upgrade, and a
// node's file may pin them. Each release adds its SHA256SUMS here. build.sh then keeps those modules until their
// behaviour changes. The program lacks the ones that it has replaced: nodes have those in their stores.
var released = map[string]string{
	"6f53e02204a7b99c8316f6027e74367f994264a2466e1f7aa2c0a4dd64c8baa7": "hash",
	"8b97ff4367f536258a6e28a7882b49c476db872955c1b324f7313905c4c09d60": "leastshard",
	"ad1ef05e165701d6bb9324366cb097481b4ef7de9d1831492b72500ce78722d1": "rendezvous",

	// Revision 8718fb5, the first whose entities keep state.
	"dc366a323d169453fca70f0c8a270f0cff45b22939140a00f77289a14f247064": "hash",
	"78201cd59d11165d800ee27e9f6ecf3a5fe29868b27d10cd2a5d928c6c39dcd5": "leastshard",
	"9764043cd6d2ee6786cdb21eed839bf462a35a369c50fb76bb152917e5695b01": "rendezvous",

	// Revision e9a7720.
	"d7620e4faa3f46c338cd5fc6b17a6ac1e7bb695d8af1c5aff636f6b975d9bd88": "hash",
	"43798f44e77c786aee021647a427fdb29050d0fc73597f931f266dc68a5f4c52": "leastshard",
	"cc7e93c15be7f4b48d8c59a0b418f27dfb7b0c03a496449fb47cecb47791bd4b": "rendezvous",

	// Revision 0866833.
	"3498d1937b7adeff858f085bdd5b3bd6870ae3a4d6fd41ef6661a744f0a0904c": "balanced",
	"eec41b32f947092e5510b3df37b29ce4872e9fc5d5f0d1bcb005f7ee43fba35b": "hash",
	"fbf0d4a081dec0f4466a3fabab5643c3ad713ec7ef5f8cd546f638edf219bc1c": "leastshard",
	"127b2af590eae7c9389593d978f0a2e70e0e8f63151bc0383ae919fbde084dc9": "rendezvous",

	// Revision 228b8c0.
	"12d0f98590a44dccdc048b6c1e02780371fd331a1ac57505a8a001fd772d4d63": "balanced",
	"90d0a5bbd08f950ec5f9fde9eac90d66aeefd3bc5f5368984c31853ce21c0811": "hash",
	"ebc21daffe0c749fc5a3231f50f63867d78d39bd2f0989c0d3c4bb3e01a1eda4": "leastshard",
	"608115cb36f1e4f4129c19c6fd4da0a02631ecd0a43d081e06669e2782b555c1": "rendezvous",

	// Revision 4072222.
	"ae9f560ecc37773bf6db03c9faed3e296073c73536926a261675a482d6bd1075": "balanced",

	// Revision 11932b6f.
	"88e4151979af87c04f3a31d62a39a7a5ad32dc8fb73b4b8cf6569eb50e7e8663": "balanced",

	// Revision c68314f6.
	"aa84bcca011a65eacc6d059ab9607a1f5e4bc3950efc9bd4c66d45ced752208b": "balanced",
	"aad73f11b1d4258bf6ef34c0064ef1cacee9020c6002df0712519b0cb579ef94": "hash",
	"8c3b65f51de312af2b86e60f396ab95bced75cf873a0b9f40e7d33f10879b4a8": "leastshard",
	"cd61a5b0e3791d42890b691ee3b0d02cc54243de7d92d5254791c1e94480749f": "rendezvous",

	// Revision 41bad07d.
	"9deae1d4e329aee49c55f6be3ee569b5cfef454ceff432f5bdced150ef7e27a9": "rendezvous",

	// Revision c259cd09.
	"d4e8d938ac793f6ed767065f90803d0708f4a460ba802812effc3f0dbe164bae": "balanced",
	"b73f997aaf21377906a9cdd9fee9b7eb03a331b8ed0dd108fded7b58eb19f8f0": "hash",
	"4e8e123bc7347628bcd446e19b88aa090b654f9f261a01a99991b5151af475ca": "leastshard",
	"e1469aa0f73898943a6b5e3ec732d1691dcf1e096d1c420959602d41ca2b26c7": "rendezvous",
}

// known are released and the modules of this build.
var known = sync.OnceValue(func() map[[32]byte]string {
	all := make(map[[32]byte]string, len(released)+len(builtins))
	for digest, name := range released {
		if b, err := hex.DecodeString(digest); err == nil && len(b) == 32 { // a test sees to it
			all[[32]byte(b)] = name
		}
	}
	for i := range builtins {
		all[digests()[i]] = builtins[i].name
	}
	return all
})

// NameOf returns the name of the built-in strategy whose module has the digest, in this release or in an earlier one;
// ok is false where none has.
func NameOf(digest [32]byte) (name string, ok bool) {
	name, ok = known()[digest]
	return name, ok
}

// Module returns the module of one of this build's strategies by its digest. It must not be changed.
func Module(digest [32]byte) (module []byte, ok bool) {
	for i := range builtins {
		if digests()[i] == digest {
			return builtins[i].module, true
		}
	}
	return nil, false
}
