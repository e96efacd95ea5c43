package workerapi

// Throttled is the state in the leader's reply to a worker that calls too often. The worker gets status 429 instead.
const Throttled State = "throttled"

// Unnamed is the state in the leader's reply to a worker of a named type that does not know names. The worker gets
// status 400 instead.
const Unnamed State = "unnamed"

// Outdated is the state in the leader's reply to a call whose digest is not that of the worker's shards. The worker
// gets status 409 instead.
const Outdated State = "outdated"
