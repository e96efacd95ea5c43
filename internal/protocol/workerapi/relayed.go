package workerapi

// Throttled is the state in the leader's reply to a worker that calls too often. The worker gets status 429 instead.
const Throttled State = "throttled"

// Unnamed is the state in the leader's reply to a worker of a named type that does not know names. The worker gets
// status 400 instead.
const Unnamed State = "unnamed"
