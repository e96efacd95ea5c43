package protocol

import "github.com/droverhq/drover/sharding"

// VersionOfWorkerSettings brings SetWorkerSetting. Before it, each registration replaces the settings of its worker
// types. From it on, only the first one sets them.
const VersionOfWorkerSettings = 15

// KindSetWorkerSetting is the kind of SetWorkerSetting.
const KindSetWorkerSetting Kind = 90

// SetWorkerSetting changes one setting of a worker type. Its proposer has checked the value's range.
type SetWorkerSetting struct {
	Type sharding.TypeName `cbor:"0,keyasint"`
	Key  string            `cbor:"1,keyasint"` // as in node.toml, such as worker.lease
	From WorkerSettings    `cbor:"2,keyasint"` // has the value; its other fields do not count
}

// With returns the settings with the value that others have for a key, or false if there is no such key.
func (s WorkerSettings) With(key string, from *WorkerSettings) (WorkerSettings, bool) {
	switch key {
	case "worker.lease":
		s.Lease = from.Lease
	case "worker.timeout":
		s.Timeout = from.Timeout
	case "worker.prepare_timeout":
		s.PrepareTimeout = from.PrepareTimeout
	case "worker.expect":
		s.Expect = from.Expect
	case "worker.max_shards":
		s.MaxShards = from.MaxShards
	case "worker.start_rate":
		s.StartEvery = from.StartEvery
	case "worker.keep_for":
		s.KeepFor = from.KeepFor
	case "load.metrics":
		s.Metrics = from.Metrics
	case "shards":
		s.MaxNames = from.MaxNames
	default:
		return s, false
	}
	return s, true
}
