package proxy

// departures are the shards that the leader wants to move. Proxy.mu guards them.
type departures struct{}
