package config

import (
	"time"
)

// key is one key of node.toml: the single place that knows its name, meaning, bounds and where it is kept.
type key struct {
	name  string // dotted below its table
	field func(c *Config, i int) any
	doc   string // why it is there, its unit, what it may be

	min, max int64    // of an int, duration (ns), size or rate, both included; max 0: no bounds
	oneOf    []string // of a text
	notYet   string   // why any value but the default is refused in this version
	secret   bool     // never shown, not even when it is wrong
	sample   string   // TOML that the shipped node.toml gives instead of the default
	example  string   // TOML shown as a comment, for keys whose default is nothing or this machine's
}

// table is one [table] of node.toml.
type table struct {
	name  string // empty: the top of the file
	list  bool   // [[table]], any number of them
	doc   string
	keys  []key
	count func(c *Config) int
	add   func(c *Config)
	clear func(c *Config)
}

const (
	day = 24 * time.Hour
)

var routerStrategies = []string{string(RouteRoundRobin), string(RouteRandom), string(RouteConsistentHashing),
	string(RouteSmallestMailbox), string(RouteBroadcast)}

// tables is every key of node.toml, in the order of the file.
var tables = []table{
	{
		doc: "Drover node configuration. Each value here is the default, but for the samples in [[type]], " +
			"[[router]]\n" +
			"and [[routee]]. Later layers win: the defaults, this file, the environment (DROVER_GOSSIP_BIND for\n" +
			"gossip.bind), then --set gossip.bind=... on the command line.\n" +
			"'drover config check' says what is wrong, 'drover config show' prints the result.\n" +
			"Relative paths are relative to the directory in which the node is started. A leading ~ is the home " +
			"directory.",
		keys: []key{
			{name: "cluster", field: func(c *Config, _ int) any { return &c.Cluster },
				doc: "Label of the cluster, for people. What tells clusters apart is the cluster ID made at bootstrap."},
			{name: "name", field: func(c *Config, _ int) any { return &c.Name }, example: `"a"`,
				doc: "Name of this node, unique in the cluster and the same after a restart: letters, digits, '.', '-' and " +
					"'_', at most 128. Default: the host name."},
			{name: "data_dir", field: func(c *Config, _ int) any { return &c.DataDir },
				doc: "Directory for everything that must survive a restart: identity, replicated log, modules. One node a " +
					"directory."},
			{
				name:  "shutdown_timeout",
				field: func(c *Config, _ int) any { return &c.ShutdownTimeout },
				min:   0,
				max:   int64(time.Hour),
				doc: "How long SIGTERM may take until the shards are handed to other nodes and the routees have handled " +
					"what they were sent; what is left then is given up, and logged. 0s to 1h.",
			},
			{name: "roles", field: func(c *Config, _ int) any { return &c.Roles },
				doc: "What this node may do: coordinator (may vote and coordinate) and roles of your own, which a " +
					"[[type]] or " +
					"router asks for. A node without a type's role routes to it and hosts none of it."},
			{name: "zone", field: func(c *Config, _ int) any { return &c.Zone },
				doc: "Failure domain, told to strategies. Empty: none."},
			{name: "capacity", field: func(c *Config, _ int) any { return &c.Capacity }, min: 1, max: 1_000_000,
				doc: "Share of the load that this node should get, told to strategies as its weight; 100 is one " +
					"unit. 1 to " +
					"1_000_000."},
		},
	},
	{
		name: "tags",
		doc: "Labels of your own, text to text, told to strategies. All of a node's tags must fit into 512 bytes, " +
			"those of Drover itself included.",
		keys: []key{
			{name: "", field: func(c *Config, _ int) any { return &c.Tags }, example: `rack = "r7"`,
				doc: "Any key, with a text as value."},
		},
	},
	{
		name: "gossip",
		doc: "Serf: who is there, over TCP and UDP. " +
			"docs/addresses.md: where to bind, what to advertise, how nodes find each other.",
		keys: []key{
			{name: "bind", field: func(c *Config, _ int) any { return &c.Gossip.Bind },
				doc: "Address to listen on: IP or localhost, and port; port 0 takes any that is free, 0.0.0.0 all addresses."},
			{name: "advertise", field: func(c *Config, _ int) any { return &c.Gossip.Advertise },
				example: `"198.51.100.7:30946"`,
				doc: "IP address that the others reach this node at, where it is not the one that it listens on: " +
					"behind NAT, " +
					"in a container with published ports. Without a port: that of bind. " +
					"Empty: bind, or the machine's own address if that is 0.0.0.0."},
			{name: "join", field: func(c *Config, _ int) any { return &c.Gossip.Join },
				doc: "Gossip addresses of other nodes, host and port; one that answers is enough. A name stands for all its " +
					"addresses and is looked up anew at each try; this node's own address may be among them, so that one list " +
					"or name does for all nodes. A node with a join list founds no cluster alone: docs/founding.md."},
			{name: "keys", field: func(c *Config, _ int) any { return &c.Gossip.Keys }, secret: true,
				doc: "Keys that encrypt gossip and, without [tls], prove membership on node-to-node connections: base64 of " +
					"16, 24 or 32 bytes ('openssl rand -base64 32'). The first encrypts, all decrypt: add the new one last " +
					"everywhere, move it first everywhere, then drop the old."},
		},
	},
	{
		name: "transport",
		doc:  "Node-to-node streams, TCP. They carry raft too.",
		keys: []key{
			{name: "bind", field: func(c *Config, _ int) any { return &c.Transport.Bind },
				doc: "Address to listen on: IP or localhost, and port; port 0 takes any that is free, 0.0.0.0 all addresses."},
			{name: "advertise", field: func(c *Config, _ int) any { return &c.Transport.Advertise },
				example: `"198.51.100.7:30947"`,
				doc: "Address that the others reach this node at, where it is not the one that it listens on: IP, " +
					"or a name that each of them can look up. Without a port: that of bind. Empty: as for gossip."},
			{name: "insecure_bind", field: func(c *Config, _ int) any { return &c.Transport.InsecureBind },
				doc: "Without [tls] gossip and transport listen on loopback only. true, together with gossip.keys, " +
					"lifts that: " +
					"anybody on the way can then read the messages between nodes."},
		},
	},
	{
		name: "tls",
		doc: "Mutual TLS for every node-to-node connection: PEM files, all three or none ('drover tls ca' and 'drover " +
			"tls cert' make them).",
		keys: []key{
			{name: "ca", field: func(c *Config, _ int) any { return &c.TLS.CA },
				doc: "Certificates of the authority that signed every node's certificate."},
			{name: "cert", field: func(c *Config, _ int) any { return &c.TLS.Cert },
				doc: "This node's certificate; it names the node and, for a voter, the role coordinator."},
			{name: "key", field: func(c *Config, _ int) any { return &c.TLS.Key },
				doc: "The certificate's private key."},
		},
	},
	{
		name: "raft",
		doc:  "The replicated log in which ownership of shards is decided.",
		keys: []key{
			{name: "bootstrap_expect", field: func(c *Config, _ int) any { return &c.Raft.BootstrapExpect }, min: 1,
				max: 1000,
				doc: "How many coordinators found a new cluster together. Set it alike on all nodes, to more than half of " +
					"those that start at once; docs/founding.md says when 1 is enough. " +
					"Types with place = \"eager\" wait for as many nodes. 1 to 1000."},
			{
				name:  "heartbeat_timeout",
				field: func(c *Config, _ int) any { return &c.Raft.HeartbeatTimeout },
				min:   int64(50 * time.Millisecond),
				max:   int64(time.Minute),
				doc: "Silence of the leader after which the others elect a new one. 50ms to 1m; shorter is quicker to " +
					"recover and easier to upset.",
			},
			{name: "activate_after", field: func(c *Config, _ int) any { return &c.Raft.ActivateAfter },
				min: 0, max: int64(8760 * time.Hour),
				doc: "After an upgrade: once every node has run the new release for this long, the older one can't be " +
					"installed again. The value of the node that coordinates counts. 0s to 8760h; " +
					"0s: only drover cluster upgrade --activate does it. docs/upgrade.md says more."},
		},
	},
	{
		name: "http",
		doc:  "HTTP API, metrics and the dashboard.",
		keys: []key{
			{name: "address", field: func(c *Config, _ int) any { return &c.HTTP.Address },
				doc: "Address to listen on: IP or localhost, and port; port 0 takes any that is free, 0.0.0.0 all addresses."},
			{name: "advertise", field: func(c *Config, _ int) any { return &c.HTTP.Advertise },
				example: `"198.51.100.7:30080"`,
				doc: "Address that the other nodes are told for this node's HTTP API, where it is not the one that it " +
					"listens on: IP or name. Without a port: that of address. Empty: as for gossip."},
			{name: "insecure_bind", field: func(c *Config, _ int) any { return &c.HTTP.InsecureBind },
				doc: "Without a token HTTP listens on loopback only. true lifts that: anybody who reaches the port can then " +
					"do anything."},
			{name: "tokens.admin", field: func(c *Config, _ int) any { return &c.HTTP.AdminToken }, secret: true,
				doc: "Bearer token that may do everything; at least 16 characters. Empty: that token is off."},
			{name: "tokens.read", field: func(c *Config, _ int) any { return &c.HTTP.ReadToken }, secret: true,
				doc: "Bearer token that may look and change nothing; at least 16 characters. Empty: that token is off."},
			{
				name:  "max_body",
				field: func(c *Config, _ int) any { return &c.HTTP.MaxBody },
				min:   int64(KiB),
				max:   int64(4 * MiB),
				doc:   "Largest body of a request, a message to an entity included. 1KiB to 4MiB.",
			},
		},
	},
	{
		name: "sharding",
		doc:  "What holds for every [[type]].",
		keys: []key{
			{
				name:  "rebalance_interval",
				field: func(c *Config, _ int) any { return &c.Sharding.RebalanceInterval },
				min:   int64(100 * time.Millisecond),
				max:   int64(time.Hour),
				doc:   "How often strategies are asked for moves when nothing else happens. 100ms to 1h.",
			},
			{
				name:  "move_cooldown",
				field: func(c *Config, _ int) any { return &c.Sharding.MoveCooldown },
				min:   0,
				max:   int64(time.Hour),
				doc: "Rest after a move, so that the load it causes does not start the next. 0s to 1h; 0s: 2 " +
					"seconds, and " +
					"none until a new node has its share.",
			},
			{
				name:  "settle",
				field: func(c *Config, _ int) any { return &c.Sharding.Settle },
				min:   0,
				max:   int64(10 * time.Minute),
				doc:   "How long a new node has to be up before it may get shards. 0s to 10m.",
			},
			{
				name:  "handoff_timeout",
				field: func(c *Config, _ int) any { return &c.Sharding.HandoffTimeout },
				min:   int64(100 * time.Millisecond),
				max:   int64(time.Hour),
				doc:   "How long the entities of a moving shard may take to stop before it is taken away. 100ms to 1h.",
			},
			{
				name:  "lease_ttl",
				field: func(c *Config, _ int) any { return &c.Sharding.LeaseTTL },
				min:   int64(300 * time.Millisecond),
				max:   int64(5 * time.Minute),
				doc: "How long a node serves its shards without word from the coordinator; renewed at a third. " +
					"The file of the cluster's first coordinator gives it once; " +
					"later drover cluster set changes it. 300ms to 5m, and more than raft.heartbeat_timeout.",
			},
			{
				name:  "buffer_messages",
				field: func(c *Config, _ int) any { return &c.Sharding.BufferMessages },
				min:   1,
				max:   100_000_000,
				doc: "Most messages that wait on the node, of all types: for shards on the move, without a home or out of " +
					"reach, and for slow entities. Beyond it they are dead letters. 1 to 100_000_000.",
			},
			{
				name:  "buffer_bytes",
				field: func(c *Config, _ int) any { return &c.Sharding.BufferBytes },
				min:   int64(KiB),
				max:   int64(1024 * GiB),
				doc:   "Most bytes of such messages. 1KiB to 1TiB.",
			},
		},
	},
	{
		name: "migration",
		doc:  "How a node copies the state of shards, for moves and for new standbys.",
		keys: []key{
			{
				name:  "rate",
				field: func(c *Config, _ int) any { return &c.Migration.Rate },
				min:   1,
				max:   int64(100 * GiB),
				doc:   "Most bytes a second that a node sends for snapshots. 1B/s to 100GiB/s.",
			},
			{
				name:  "max_at_once",
				field: func(c *Config, _ int) any { return &c.Migration.MaxAtOnce },
				min:   1,
				max:   10_000,
				doc:   "Most shards that a node sends at once, and most that it receives. 1 to 10000.",
			},
			{
				name:  "pause_latency",
				field: func(c *Config, _ int) any { return &c.Migration.PauseLatency },
				min:   0,
				max:   int64(time.Hour),
				doc: "Snapshots pause while the slowest hundredth of changes takes longer than this to be " +
					"durable. 0s: never. 0s to 1h.",
			},
			{
				name:  "pause_cpu",
				field: func(c *Config, _ int) any { return &c.Migration.PauseCPU },
				min:   1,
				max:   100,
				doc:   "Snapshots pause while the node's CPU is busier than this, in per cent. 1 to 100.",
			},
			{
				name:  "pause_disk_queue",
				field: func(c *Config, _ int) any { return &c.Migration.PauseQueue },
				min:   1,
				max:   1_000_000,
				doc:   "Snapshots pause while more requests than this wait for the disk (Linux). 1 to 1_000_000.",
			},
			{
				name:  "pause_log",
				field: func(c *Config, _ int) any { return &c.Migration.PauseLog },
				min:   int64(MiB),
				max:   int64(100 * GiB),
				doc: "Most memory for the changes that wait behind a node's snapshots. A copy that needs more is " +
					"given up. 1MiB to 100GiB.",
			},
		},
	},
	{
		name: "postgres",
		doc:  "The database of types with persistence = \"postgres\".",
		keys: []key{
			{
				name:  "url",
				field: func(c *Config, _ int) any { return &c.Postgres.URL },
				doc: "Its address: postgres://USER:PASSWORD@HOST:PORT/DATABASE. Never shown or logged. As a variable: " +
					"DROVER_POSTGRES_URL.",
			},
		},
	},
	{
		name: "type", list: true,
		doc: "One sharded type; repeat the table for more. Settings of a type can be overridden by its name: --set " +
			"type.counter.strategy=builtin:hash, DROVER_TYPE_COUNTER_STRATEGY.",
		count: func(c *Config) int { return len(c.Types) },
		add:   func(c *Config) { c.Types = append(c.Types, DefaultType()) },
		clear: func(c *Config) { c.Types = nil },
		keys: []key{
			{name: "name", field: func(c *Config, i int) any { return &c.Types[i].Name }, sample: `"counter"`,
				doc: "Name of the type, unique: letters, digits, '-' and '_', at most 64. Required."},
			{name: "entity", field: func(c *Config, i int) any { return &c.Types[i].Entity }, sample: `"counter"`,
				doc: "What its entities are. counter answers {\"add\":n} and {\"get\":true}. kv keeps a JSON document: " +
					"{\"get\":true}, {\"put\":...}, {\"patch\":...}, {\"delete\":true}, " +
					"{\"cas\":{\"version\":n,\"put\":...}}. http is " +
					"not available yet. Required."},
			{
				name:   "url",
				field:  func(c *Config, i int) any { return &c.Types[i].URL },
				notYet: "entities outside the node come with entity = \"http\"",
				doc:    "Where entity = \"http\" posts the messages. Not available yet.",
			},
			{name: "shards", field: func(c *Config, i int) any { return &c.Types[i].Shards }, min: 1, max: 100_000,
				doc: "Number of shards, the same on every node and fixed for the life of the type. 1 to 100_000."},
			{
				name:  "place",
				field: func(c *Config, i int) any { return &c.Types[i].Place },
				oneOf: []string{string(PlaceOnDemand), string(PlaceEager)},
				doc: "When a shard gets its first home: on_demand (with its first message) or eager (all, once " +
					"raft.bootstrap_expect nodes are there).",
			},
			{
				name:   "strategy",
				field:  func(c *Config, i int) any { return &c.Types[i].Strategy },
				sample: `"builtin:leastshard"`,
				doc: "Who decides on homes and moves: builtin:hash, builtin:leastshard, builtin:rendezvous, the path of a " +
					".wasm, or sha256:... of one that the cluster has. Without it: builtin:hash, which moves most " +
					"shards each time " +
					"a node comes or goes; builtin:leastshard moves as few as it can. At the start of a node its " +
					"file proposes " +
					"only where the cluster has no strategy for the type yet. A change that the running node sees is " +
					"a proposal: " +
					"of the .wasm by itself, of strategy, config and the limits below with SIGHUP.",
			},
			{name: "digest", field: func(c *Config, i int) any { return &c.Types[i].Digest },
				doc: "The one digest (sha256:...) that the strategy must have, built-in ones too. This node refuses " +
					"any other, " +
					"whichever way it comes, and runs no other as leader: the built-in hash gives homes then, and " +
					"nothing moves. " +
					"Set it on every coordinator. Takes effect with SIGHUP. Empty: any."},
			{name: "signing_keys", field: func(c *Config, i int) any { return &c.Types[i].SigningKeys },
				doc: "Ed25519 public keys, base64 ('drover strategy keygen' prints them), one of which must have " +
					"signed the " +
					"strategy ('drover strategy sign'); what holds for digest holds here. Built-in strategies need " +
					"no signature. " +
					"Empty: none is needed."},
			{name: "fuel", field: func(c *Config, i int) any { return &c.Types[i].Fuel }, min: 10_000,
				max: 1_000_000_000_000,
				doc: "Most work of one call of the strategy, in units of about one wasm operator. 10000 to " +
					"1_000_000_000_000."},
			{
				name:  "budget",
				field: func(c *Config, i int) any { return &c.Types[i].Budget },
				min:   int64(time.Millisecond),
				max:   int64(time.Minute),
				doc:   "Most time of one call. A call that takes longer decides nothing. 1ms to 1m.",
			},
			{
				name:  "memory",
				field: func(c *Config, i int) any { return &c.Types[i].Memory },
				min:   int64(64 * KiB),
				max:   int64(64 * MiB),
				doc:   "Most memory of the strategy, a multiple of 64KiB. 64KiB to 64MiB.",
			},
			{name: "max_failures", field: func(c *Config, i int) any { return &c.Types[i].MaxFailures }, min: 1,
				max: 1000,
				doc: "Failures in a row (trap, fuel, wrong answer) after which the last strategy that worked comes back. 1 " +
					"to 1000."},
			{
				name:  "moves_per_pass",
				field: func(c *Config, i int) any { return &c.Types[i].MovesPerPass },
				min:   0,
				max:   1_000_000,
				doc: "Most shards on the move at once, whatever the strategy asks for; a rest follows after so many. 0 to " +
					"1_000_000; 0: the pace follows what moves cost. Up to 1024 at once leave a node that ends or drains, " +
					"whatever is set here.",
			},
			{
				name:   "persistence",
				field:  func(c *Config, i int) any { return &c.Types[i].Persistence },
				sample: `"embedded"`,
				oneOf:  []string{string(PersistMemory), string(PersistEmbedded), string(PersistPostgres)},
				doc: "Where entities that keep state have it: memory (lost on a move or restart), embedded (in " +
					"data_dir, where it survives restarts and moves with its shard), or postgres (see [postgres]). " +
					"A durable kind logs a warning if this is not set. " +
					"The same on all nodes. Kinds that keep no state are in memory whatever this says.",
			},
			{
				name:  "standby",
				field: func(c *Config, i int) any { return &c.Types[i].Standby },
				min:   0,
				max:   1,
				doc: "1: a second node has a copy of each shard's state, and takes over when the owner is lost. " +
					"It needs persistence = \"embedded\". 0 to 1.",
			},
			{name: "role", field: func(c *Config, i int) any { return &c.Types[i].Role },
				doc: "Role that a node needs to host the type. Empty: any node."},
			{
				name:  "idle_timeout",
				field: func(c *Config, i int) any { return &c.Types[i].IdleTimeout },
				min:   0,
				max:   int64(365 * day),
				doc: "Idle time after which an entity leaves memory. One that keeps no state is lost then. 0s: what its kind " +
					"says, 10 minutes for the built-in ones. 0s to 8760h.",
			},
			{
				name:  "shard_idle_timeout",
				field: func(c *Config, i int) any { return &c.Types[i].ShardIdleTimeout },
				min:   0,
				max:   int64(365 * day),
				doc: "Time after which a shard without entities in memory closes its part of the store. Its next " +
					"message opens it again, which takes one write to the disk or the database. 0s: never. 0s to 8760h.",
			},
			{
				name:  "max_entities",
				field: func(c *Config, i int) any { return &c.Types[i].MaxEntities },
				min:   0,
				max:   1_000_000_000,
				doc: "Most entities in memory on a node; the least recently used leave. Those that keep no state are lost " +
					"then. 0: what their kind says, no limit for the built-in ones. Durable entities are also " +
					"passivated when memory is short. 0 to 1_000_000_000.",
			},
			{
				name:  "remember",
				field: func(c *Config, i int) any { return &c.Types[i].Remember },
				doc: "Whether entities that have kept state are in memory again as soon as their shard has come to " +
					"a node, without waiting for a message: a few thousand a second, until max_entities or " +
					"the memory limit is reached.",
			},
			{
				name:   "config",
				field:  func(c *Config, i int) any { return &c.Types[i].Config },
				sample: "threshold = 1",
				doc: "Handed to the strategy as it stands; dates become text. For leastshard: a larger threshold and a small " +
					"max_moves mean less churn (for 100 shards with frequent changes of membership about 3 and 10; for few " +
					"shards with much state keep both low).",
			},
		},
	},
	{
		name: "router", list: true,
		doc: "A router spreads messages over the nodes that have a routee under its path; repeat the table for more. " +
			"docs/routers.md says when to take which strategy. " +
			"That of the shipped node.toml has echoes as its routees: drover router ask echo '{\"hello\":\"world\"}'.",
		count: func(c *Config) int { return len(c.Routers) },
		add:   func(c *Config) { c.Routers = append(c.Routers, DefaultRouter()) },
		clear: func(c *Config) { c.Routers = nil },
		keys: []key{
			{name: "name", field: func(c *Config, i int) any { return &c.Routers[i].Name }, sample: `"echo"`,
				doc: "Name of the router, for HTTP and the command line, unique: letters, digits, '-' and '_', at most 64. " +
					"Required."},
			{name: "path", field: func(c *Config, i int) any { return &c.Routers[i].Path }, sample: `"/user/echo"`,
				doc: "Path under which its routees are registered, on any node: by a [[routee]], or by a Go program. Required."},
			{name: "role", field: func(c *Config, i int) any { return &c.Routers[i].Role },
				doc: "Role that a node needs to get messages. Empty: any node. Every node that has it needs a routee under " +
					"the path."},
			{name: "strategy", field: func(c *Config, i int) any { return &c.Routers[i].Strategy },
				oneOf: routerStrategies,
				doc: "How a node is picked: round-robin, random, consistent-hashing, smallest-mailbox, or broadcast (all " +
					"of them)."},
			{name: "key", field: func(c *Config, i int) any { return &c.Routers[i].Key },
				doc: "Field of the message, a JSON object, that consistent-hashing takes its key from; the other " +
					"strategies " +
					"take none."},
			{
				name:  "mailbox_depth_refresh",
				field: func(c *Config, i int) any { return &c.Routers[i].DepthRefresh },
				min:   int64(20 * time.Millisecond),
				max:   int64(time.Hour),
				doc:   "How often smallest-mailbox asks how many messages wait on each node. 20ms to 1h.",
			},
			{
				name:  "mailbox_depth_stale_after",
				field: func(c *Config, i int) any { return &c.Routers[i].DepthStale },
				min:   0,
				max:   int64(time.Hour),
				doc: "Age at which an answer no longer counts, and its node is passed over; 0s: never. Else not below " +
					"mailbox_depth_refresh. 0s to 1h.",
			},
		},
	},
	{
		name: "routee", list: true,
		doc: "A routee is what this node does with the messages that routers send it under a path; repeat the table for " +
			"more. Settings can be overridden by the path: --set 'routee.\"/user/echo\".workers=4'. Those here need no " +
			"Go code; " +
			"Go programs register their own (docs/routers.md).",
		count: func(c *Config) int { return len(c.Routees) },
		add:   func(c *Config) { c.Routees = append(c.Routees, DefaultRoutee()) },
		clear: func(c *Config) { c.Routees = nil },
		keys: []key{
			{name: "path", field: func(c *Config, i int) any { return &c.Routees[i].Path }, sample: `"/user/echo"`,
				doc: "Path that routers name, unique on the node, at most 255 bytes. Required."},
			{
				name:  "handler",
				field: func(c *Config, i int) any { return &c.Routees[i].Handler },
				oneOf: []string{string(RouteeEcho), string(RouteeHTTP)},
				doc:   "echo answers with the message; http posts it to url.",
			},
			{name: "url", field: func(c *Config, i int) any { return &c.Routees[i].URL },
				doc: "Where http posts each message as JSON: your own service on this machine, such as " +
					"http://127.0.0.1:9000/work. Its answer, JSON too, is the routee's; any status but 2xx is an error."},
			{name: "workers", field: func(c *Config, i int) any { return &c.Routees[i].Workers }, min: 1, max: 10_000,
				doc: "How many messages are handled at once; 1: one after the other, in the order in which they came. 1 " +
					"to 10000."},
			{
				name:  "mailbox_size",
				field: func(c *Config, i int) any { return &c.Routees[i].MailboxSize },
				min:   1,
				max:   1_000_000,
				doc:   "Most messages that wait; beyond it an ask is refused, and a tell is a dead letter. 1 to 1_000_000.",
			},
		},
	},
	{
		name: "log",
		doc:  "What the node writes to stderr.",
		keys: []key{
			{name: "level", field: func(c *Config, _ int) any { return &c.Log.Level },
				oneOf: []string{string(LevelDebug), string(LevelInfo), string(LevelWarn), string(LevelError)},
				doc:   "Least severe level written: debug, info, warn or error."},
			{
				name:  "format",
				field: func(c *Config, _ int) any { return &c.Log.Format },
				oneOf: []string{string(FormatText), string(FormatJSON)},
				doc:   "text for people, json for machines.",
			},
		},
	},
	{
		name: "telemetry",
		doc:  "OpenTelemetry traces.",
		keys: []key{
			{
				name:   "endpoint",
				field:  func(c *Config, _ int) any { return &c.Telemetry.Endpoint },
				notYet: "nodes send no traces",
				doc:    "OTLP endpoint that gets the traces. Empty: none are sent. Not available yet.",
			},
		},
	},
}
