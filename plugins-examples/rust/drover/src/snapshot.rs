//! What a strategy knows of the cluster.

use crate::{
    memory::{say, List},
    reader::{utf8, Reader, ARRAY, FALSE, MAP, NULL, TRUE},
    Error,
};

/// Numbers of 2, 4 or 8 bytes as they lie in the input: a typed array of RFC 8746. Empty where the input has none.
#[derive(Clone, Copy, Default)]
pub struct Column<'a> {
    bytes: &'a [u8],
    width: usize,
}

impl<'a> Column<'a> {
    pub fn len(&self) -> usize {
        if self.width == 0 { 0 } else { self.bytes.len() / self.width }
    }

    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// The i-th number of a column of 2 or 4 bytes; None for all bits set (no owner, not known), and where the column has no such number.
    pub fn at(&self, i: usize) -> Option<u32> {
        if self.width == 2 {
            let b = self.bytes.chunks_exact(2).nth(i)?;
            return Some(u16::from_le_bytes([b[0], b[1]])).filter(|v| *v != u16::MAX).map(u32::from);
        }
        let b = self.bytes.chunks_exact(4).nth(i)?;
        Some(u32::from_le_bytes([b[0], b[1], b[2], b[3]])).filter(|v| *v != u32::MAX)
    }

    /// The i-th number of a column of 8 bytes, None as in at.
    pub fn wide(&self, i: usize) -> Option<u64> {
        let b = self.bytes.chunks_exact(8).nth(i)?;
        let bits = (0..8).fold(0, |n, k| n | (b[k] as u64) << (8 * k));
        Some(bits).filter(|v| *v != u64::MAX)
    }

    /// The i-th number of a column of float64.
    pub fn float(&self, i: usize) -> f64 {
        f64::from_bits(self.wide(i).unwrap_or(u64::MAX))
    }

    fn read(r: &mut Reader<'a>, tags: &[u64]) -> Result<Self, Error> {
        let (width, bytes) = r.typed(tags)?;
        Ok(Column { bytes, width })
    }

    /// Fails unless all numbers are below limit; with or_none all bits set may be there too.
    fn check(&self, key: &str, limit: usize, or_none: bool) -> Result<(), Error> {
        for i in 0..self.len() {
            if !self.at(i).map_or(or_none, |v| (v as usize) < limit) {
                return Err(say(&["input: ", key, ": out of range"]));
            }
        }
        Ok(())
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum State {
    Up,
    Joining,
    Leaving,
    Draining,
    Unreachable,
    Away,
    /// A state that a later host may add.
    Other,
}

/// What a node reports of itself; None where not told.
#[derive(Clone, Copy, Default)]
pub struct NodeLoad {
    pub cpu: Option<u64>,
    pub mem: Option<u64>,
    pub entities: Option<u64>,
    pub rate: Option<u64>,
    pub depth: Option<u64>,
    pub disk: Option<u64>,
    pub diskfree: Option<u64>,
    pub read: Option<u64>,
    pub write: Option<u64>,
    /// Shards of all types, with those on their way to the node.
    pub shards: Option<u64>,
    /// Bytes of the state that it stores, of all types.
    pub bytes: Option<u64>,
    /// Of all types, in the units of [`Snapshot::load_rate_fast`] and the two columns after it.
    pub rate_fast: Option<u64>,
    pub rate_slow: Option<u64>,
    pub work: Option<u64>,
    /// The part of `rate_slow` that belongs to other types.
    pub other_rate: Option<u64>,
    /// Bytes of the shards of other types that it owns.
    pub other_bytes: Option<u64>,
    /// The part of `work` that belongs to other types.
    pub other_work: Option<u64>,
    /// Microseconds per second in which an entity of this type ran or was ready to. This figure and the next four cover
    /// about ten seconds.
    pub busy: Option<u64>,
    /// Messages of this type per 1000 seconds.
    pub handled: Option<u64>,
    /// Microseconds that a message takes if it does not have to wait.
    pub service_time: Option<u64>,
    /// Microseconds that it waits on top of that.
    pub delay: Option<u64>,
    /// Thousandths of the messages that failed, other than those that their entity rejected.
    pub failures: Option<u64>,
}

#[derive(Clone, Copy)]
pub struct Node<'a> {
    pub name: &'a str,
    pub addr: &'a str,
    pub incarnation: &'a str,
    pub state: State,
    pub roles: &'a [&'a str],
    pub version: &'a str,
    /// Capacity, 100 = one unit.
    pub weight: u64,
    /// Empty where not told.
    pub zone: &'a str,
    pub tags: &'a [(&'a str, &'a str)],
    /// float64: vector, error, adjustment, height.
    pub coord: Column<'a>,
    pub load: NodeLoad,
    /// Only those that are known; see [`Node::metric`].
    pub metrics: &'a [(&'a str, u64)],
}

/// A shard, and a node where it is known.
#[derive(Clone, Copy)]
pub struct Pair {
    pub shard: u32,
    pub node: Option<u32>,
}

/// All that a strategy knows.
pub struct Snapshot<'a> {
    pub type_name: &'a str,
    pub revision: u64,
    /// Milliseconds, logical.
    pub now: u64,
    pub seed: u64,
    /// Sorted by name, bytewise.
    pub nodes: &'a [Node<'a>],
    /// Nodes that may get shards, ascending.
    pub candidates: &'a [u32],
    /// One a shard.
    pub owners: Column<'a>,
    /// Shards in handoff, and their targets.
    pub busy: &'a [Pair],
    pub pinned: &'a [Pair],
    /// Shards whose state is on a node that is away.
    pub waiting: Column<'a>,
    /// As owners: who holds the in-sync copy.
    pub standby: Column<'a>,
    /// Likewise the second in-sync standby.
    pub standby2: Column<'a>,
    /// Standbys that are being copied and are not in sync yet.
    pub joining: &'a [Pair],
    pub load_entities: Column<'a>,
    pub load_rate: Column<'a>,
    pub load_bytes: Column<'a>,
    /// Bytes of state that a shard reads in a second.
    pub load_read: Column<'a>,
    /// Bytes of state that a shard writes in a second.
    pub load_write: Column<'a>,
    /// Messages per 1000 seconds, averaged over about 5 s.
    pub load_rate_fast: Column<'a>,
    /// The same over about a minute.
    pub load_rate_slow: Column<'a>,
    /// Microseconds per second in which handlers ran, averaged over about a minute.
    pub load_work: Column<'a>,
    /// Seconds since a shard got its present owner.
    pub load_age: Column<'a>,
    /// See [`Snapshot::metric`].
    pub load_metrics: &'a [(&'a str, Column<'a>)],
    /// Most moves that the host will take.
    pub max_moves: u64,
    pub config: Config<'a>,
    /// See [`Plan::remember`](crate::Plan::remember). It is empty at first, and after a swap or an election.
    pub memo: &'a [u8],
    /// A move to no node stops a shard, which may then wait for an owner without loss.
    pub stoppable: bool,
    /// Most shards that the host gives one node, or 0 for no such limit.
    pub max_shards: u64,
    /// Of allocate: those that need a home.
    pub shards: Column<'a>,
}

/// The share 1.0 of [`Config::share`].
pub const WHOLE: u64 = 1_000_000_000;

/// A strategy's own table of node.toml.
#[derive(Clone, Copy, Default)]
pub struct Config<'a>(pub(crate) &'a [u8]);

impl<'a> Config<'a> {
    fn find(&self, key: &str) -> Result<Option<Reader<'a>>, Error> {
        let mut r = Reader::new(self.0);
        if self.0.is_empty() {
            return Ok(None);
        }
        let mut items = r.open(MAP)?;
        while r.more(&mut items) {
            if r.text()? == key {
                return Ok(Some(r));
            }
            r.skip()?;
        }
        Ok(None)
    }

    fn get<T>(&self, key: &str, default: T, want: &str, read: fn(&mut Reader<'a>) -> Option<T>) -> Result<T, Error> {
        match self.find(key)? {
            None => Ok(default),
            Some(mut r) => read(&mut r).ok_or_else(|| say(&["config.", key, ": want ", want])),
        }
    }

    pub fn uint(&self, key: &str, default: u64) -> Result<u64, Error> {
        self.get(key, default, "a whole number of at least 0", |r| r.uint().ok())
    }

    pub fn int(&self, key: &str, default: i64) -> Result<i64, Error> {
        self.get(key, default, "a whole number", |r| r.int().ok())
    }

    /// Accepts a whole number too.
    pub fn float(&self, key: &str, default: f64) -> Result<f64, Error> {
        self.get(key, default, "a number", |r| r.float().ok())
    }

    /// Reads a number from 0 to 1. The result and the default are in parts of [`WHOLE`].
    pub fn share(&self, key: &str, default: u64) -> Result<u64, Error> {
        let share = self.float(key, default as f64 / WHOLE as f64)?;
        if !(0.0..=1.0).contains(&share) {
            return Err(say(&["config.", key, ": want a number from 0 to 1"]));
        }
        Ok((share * WHOLE as f64 + 0.5) as u64)
    }

    /// Returns how many moves `max_moves`, which has a default, and `max_moves_share` allow for so many shards.
    pub fn move_limit(&self, shards: u32, default: u64) -> Result<u64, Error> {
        let moves = self.uint("max_moves", default)?;
        Ok((self.share("max_moves_share", WHOLE)? * shards as u64 / WHOLE).max(1).min(moves))
    }

    pub fn text(&self, key: &str, default: &'a str) -> Result<&'a str, Error> {
        self.get(key, default, "text", |r| r.text().ok())
    }

    pub fn texts(&self, key: &str, default: &'a [&'a str]) -> Result<&'a [&'a str], Error> {
        self.get(key, default, "a list of texts", |r| {
            let (mut items, mut list) = (r.open(ARRAY).ok()?, List::new());
            while r.more(&mut items) {
                list.push(r.text().ok()?);
            }
            Some(list.into_slice())
        })
    }

    /// Returns a table within this one, which is empty if the key is missing.
    pub fn table(&self, key: &str) -> Result<Config<'a>, Error> {
        self.get(key, Config::default(), "a table", |r| r.skip().ok().filter(|raw| raw[0] >> 5 == MAP).map(Config))
    }

    /// Returns the keys in the order of their encoding.
    pub fn keys(&self) -> Result<&'a [&'a str], Error> {
        if self.0.is_empty() {
            return Ok(&[]);
        }
        let (mut r, mut keys) = (Reader::new(self.0), List::new());
        let mut items = r.open(MAP)?;
        while r.more(&mut items) {
            keys.push(r.text()?);
            r.skip()?;
        }
        Ok(keys.into_slice())
    }

    pub fn bool(&self, key: &str, default: bool) -> Result<bool, Error> {
        match self.find(key)? {
            None => Ok(default),
            Some(mut r) => {
                let yes = r.take(TRUE);
                if yes || r.take(FALSE) { Ok(yes) } else { Err(say(&["config.", key, ": want true or false"])) }
            }
        }
    }
}

impl<'a> Node<'a> {
    pub(crate) fn empty() -> Self {
        Node {
            name: "",
            addr: "",
            incarnation: "",
            state: State::Other,
            roles: &[],
            version: "",
            weight: 0,
            zone: "",
            tags: &[],
            coord: Column::default(),
            load: NodeLoad::default(),
            metrics: &[],
        }
    }

    pub fn has_role(&self, role: &str) -> bool {
        self.roles.contains(&role)
    }

    pub fn tag(&self, key: &str) -> Option<&'a str> {
        self.tags.iter().find(|t| t.0 == key).map(|t| t.1)
    }

    /// Returns the node's figure for a metric, or None if it is unknown.
    pub fn metric(&self, name: &str) -> Option<u64> {
        self.metrics.iter().find(|m| m.0 == name).map(|m| m.1)
    }
}

impl<'a> Snapshot<'a> {
    pub fn shard_count(&self) -> usize {
        self.owners.len()
    }

    /// Returns each shard's figure for a metric, or None if the shards have no such metric. An unknown figure is not 0.
    pub fn metric(&self, name: &str) -> Option<Column<'a>> {
        self.load_metrics.iter().find(|m| m.0 == name).map(|m| m.1)
    }

    pub fn is_candidate(&self, node: u32) -> bool {
        self.candidates.binary_search(&node).is_ok()
    }

    /// Tells whether candidates run different software versions: a rolling upgrade is under way, and nothing should move.
    pub fn mixed_versions(&self) -> bool {
        let version = |c: &u32| self.nodes[*c as usize].version;
        self.candidates.windows(2).any(|w| version(&w[0]) != version(&w[1]))
    }

    pub(crate) fn read(input: &'a [u8], op: &str) -> Result<Self, Error> {
        let mut key = "";
        let s = fields(input, op, &mut key).map_err(|e| say(&["input", if key.is_empty() { "" } else { ": " }, key, ": ", e]))?;
        s.check()?;
        Ok(s)
    }

    /// Everything is in range.
    fn check(&self) -> Result<(), Error> {
        let (nodes, shards) = (self.nodes.len(), self.shard_count());
        let fail = |key: &str, what: &str| -> Result<(), Error> { Err(say(&["input: ", key, ": ", what])) };
        if self.candidates.iter().any(|c| *c as usize >= nodes) || self.candidates.windows(2).any(|w| w[0] >= w[1]) {
            return fail("candidates", "out of range, not ascending, or there twice");
        }
        self.owners.check("owners", nodes, true)?;
        self.standby.check("standby", nodes, true)?;
        self.standby2.check("standby2", nodes, true)?;
        self.waiting.check("waiting", shards, false)?;
        self.shards.check("shards", shards, false)?;
        for (key, pairs) in [("busy", self.busy), ("pinned", self.pinned), ("joining", self.joining)] {
            if pairs.iter().any(|p| p.shard as usize >= shards || p.node.map_or(false, |n| n as usize >= nodes)) {
                return fail(key, "out of range");
            }
        }
        for (key, column) in [
            ("standby", self.standby),
            ("standby2", self.standby2),
            ("load.entities", self.load_entities),
            ("load.rate", self.load_rate),
            ("load.bytes", self.load_bytes),
            ("load.read", self.load_read),
            ("load.write", self.load_write),
            ("load.rate_fast", self.load_rate_fast),
            ("load.rate_slow", self.load_rate_slow),
            ("load.work", self.load_work),
            ("load.age", self.load_age),
        ] {
            if column.width > 0 && column.len() != shards {
                return fail(key, "want one a shard");
            }
        }
        if self.load_metrics.iter().any(|m| m.1.len() != shards) {
            return fail("load.metrics", "want one a shard");
        }
        Ok(())
    }
}

/// Which of some keys have come. A key may come once: which of two values counts would be up to the reader.
struct Keys {
    names: &'static [&'static str],
    got: u32,
    next: usize, // where the search begins, so that keys in the order of the names take one comparison each
}

impl Keys {
    fn new(names: &'static [&'static str]) -> Self {
        Keys { names, got: 0, next: 0 }
    }

    /// Reads a key, and returns its index if it is known.
    fn index(&mut self, r: &mut Reader) -> Result<Option<usize>, Error> {
        let key = r.text_bytes()?;
        let is = |name: &str| name.len() == key.len() && name.bytes().zip(key).all(|(a, b)| a == *b);
        match (self.next..self.names.len()).chain(0..self.next).find(|i| is(self.names[*i])) {
            None => utf8(key).map(|_| None),
            Some(i) if self.got & 1 << i != 0 => Err(say(&[self.names[i], ": the key comes twice"])),
            Some(i) => {
                (self.got, self.next) = (self.got | 1 << i, i + 1);
                Ok(Some(i))
            }
        }
    }

    /// Reads a key, and returns its name if it is known.
    fn take(&mut self, r: &mut Reader) -> Result<Option<&'static str>, Error> {
        Ok(self.index(r)?.map(|i| self.names[i]))
    }

    /// The first of the required keys, given by index, that is missing.
    fn missing(&self, required: impl IntoIterator<Item = usize>) -> Option<&'static str> {
        required.into_iter().find(|i| self.got & 1 << i == 0).map(|i| self.names[i])
    }
}

/// Reads all keys; at is the one that it is at.
fn fields<'a>(input: &'a [u8], op: &str, at: &mut &'static str) -> Result<Snapshot<'a>, Error> {
    let names = &[
        "v", "op", "now", "busy", "seed", "type", "nodes", "limits", "owners", "revision", "candidates", "shards", "waiting", "pinned", "standby", "load",
        "config", "standby2", "joining", "memo", "stoppable", "max_shards",
    ];
    let mut keys = Keys::new(names);
    let none = Column::default();
    let mut s = Snapshot {
        type_name: "",
        revision: 0,
        now: 0,
        seed: 0,
        nodes: &[],
        candidates: &[],
        owners: none,
        busy: &[],
        pinned: &[],
        waiting: none,
        standby: none,
        standby2: none,
        joining: &[],
        load_entities: none,
        load_rate: none,
        load_bytes: none,
        load_read: none,
        load_write: none,
        load_rate_fast: none,
        load_rate_slow: none,
        load_work: none,
        load_age: none,
        load_metrics: &[],
        max_moves: 0,
        config: Config(&[]),
        memo: &[],
        stoppable: false,
        max_shards: 0,
        shards: none,
    };
    let r = &mut Reader::new(input);
    let mut items = r.open(MAP)?;
    while r.more(&mut items) {
        *at = "";
        let key = keys.take(r)?;
        *at = key.unwrap_or("");
        match *at {
            "v" => {
                if r.uint()? != 1 {
                    return Err("this contract version is not known here, only 1");
                }
            }
            "op" => {
                if r.text()? != op {
                    return Err("another operation than the one that was called");
                }
            }
            "now" => s.now = r.uint()?,
            "busy" => s.busy = pairs(r, true)?,
            "seed" => s.seed = r.uint()?,
            "type" => s.type_name = r.text()?,
            "nodes" => {
                let (mut list, mut nodes) = (r.open(ARRAY)?, List::new());
                // A node has hundreds of bytes, so each copy of it shows in the fuel.
                nodes.reserve(list.known_len().min(4096));
                while r.more(&mut list) {
                    node(r, nodes.push_with(Node::empty))?;
                }
                s.nodes = nodes.into_slice();
            }
            "limits" => {
                let mut keys = Keys::new(&["moves"]);
                let mut list = r.open(MAP)?;
                while r.more(&mut list) {
                    match keys.take(r)? {
                        Some(_) => s.max_moves = r.uint()?,
                        None => drop(r.skip()?),
                    }
                }
                if keys.got == 0 {
                    return Err("moves: the key is missing");
                }
            }
            "owners" => s.owners = Column::read(r, &[69, 70])?,
            "revision" => s.revision = r.uint()?,
            "candidates" => {
                let (mut list, mut ids) = (r.open(ARRAY)?, List::new());
                while r.more(&mut list) {
                    ids.push(r.below(u32::MAX as usize)?);
                }
                s.candidates = ids.into_slice();
            }
            "shards" => s.shards = Column::read(r, &[70])?,
            "waiting" => s.waiting = Column::read(r, &[70])?,
            "pinned" => s.pinned = pairs(r, false)?,
            "standby" => s.standby = Column::read(r, &[69, 70])?,
            "standby2" => s.standby2 = Column::read(r, &[69, 70])?,
            "joining" => s.joining = pairs(r, false)?,
            "load" => {
                let names = &[
                    "entities", "rate", "bytes", "read", "write", "rate_fast", "rate_slow", "work", "age", "metrics",
                ];
                let mut keys = Keys::new(names);
                let mut list = r.open(MAP)?;
                while r.more(&mut list) {
                    match keys.take(r)? {
                        Some("entities") => s.load_entities = Column::read(r, &[70])?,
                        Some("rate") => s.load_rate = Column::read(r, &[70])?,
                        Some("read") => s.load_read = Column::read(r, &[70])?,
                        Some("write") => s.load_write = Column::read(r, &[70])?,
                        Some("rate_fast") => s.load_rate_fast = Column::read(r, &[70])?,
                        Some("rate_slow") => s.load_rate_slow = Column::read(r, &[70])?,
                        Some("work") => s.load_work = Column::read(r, &[70])?,
                        Some("age") => s.load_age = Column::read(r, &[70])?,
                        Some("metrics") => s.load_metrics = entries(r, |r| Column::read(r, &[70]))?,
                        Some(_) => s.load_bytes = Column::read(r, &[71])?,
                        None => drop(r.skip()?),
                    }
                }
            }
            "memo" => s.memo = r.byte_string()?,
            "stoppable" if r.take(TRUE) => s.stoppable = true,
            "stoppable" if !r.take(FALSE) => return Err("want true or false"),
            "stoppable" => {}
            "max_shards" => s.max_shards = r.uint()?,
            "config" => s.config = Config(r.skip()?),
            _ => drop(r.skip()?),
        }
    }
    *at = "";
    r.end()?;
    match keys.missing(0..if op == "allocate" { 12 } else { 11 }) {
        None => Ok(s),
        Some(key) => {
            *at = key;
            Err("the key is missing")
        }
    }
}

fn pairs<'a>(r: &mut Reader<'a>, or_null: bool) -> Result<&'static [Pair], Error> {
    let (mut list, mut pairs) = (r.open(ARRAY)?, List::new());
    while r.more(&mut list) {
        let mut items = r.open(ARRAY)?;
        let mut next = |r: &mut Reader<'a>| if r.more(&mut items) { Ok(()) } else { Err("want a shard and a node") };
        next(r)?;
        let shard = r.below(u32::MAX as usize)?;
        next(r)?;
        let node = if or_null && r.take(NULL) { None } else { Some(r.below(u32::MAX as usize)?) };
        if next(r).is_ok() {
            return Err("want a shard and a node");
        }
        pairs.push(Pair { shard, node });
    }
    Ok(pairs.into_slice())
}

/// Reads a map with text keys.
fn entries<'a, T: Copy>(r: &mut Reader<'a>, value: fn(&mut Reader<'a>) -> Result<T, Error>) -> Entries<'a, T> {
    let (mut items, mut list) = (r.open(MAP)?, List::new());
    while r.more(&mut items) {
        list.push((r.text()?, value(r)?));
    }
    Ok(list.into_slice())
}

type Entries<'a, T> = Result<&'a [(&'a str, T)], Error>;

#[inline(never)]
fn node<'a>(r: &mut Reader<'a>, n: &mut Node<'a>) -> Result<(), Error> {
    let names = &[
        "addr", "load", "name", "tags", "zone", "coord", "roles", "state", "weight", "version", "incarnation",
    ];
    let mut keys = Keys::new(names);
    let mut items = r.open(MAP)?;
    while r.more(&mut items) {
        let key = match keys.take(r)? {
            Some(key) => key,
            None => {
                r.skip()?;
                continue;
            }
        };
        field(r, n, key).map_err(|e| say(&[key, ": ", e]))?;
    }
    match keys.missing([2, 0, 10, 7, 6, 9, 8]) {
        None => Ok(()),
        Some(key) => Err(say(&[key, ": the key is missing"])),
    }
}

fn field<'a>(r: &mut Reader<'a>, n: &mut Node<'a>, key: &str) -> Result<(), Error> {
    match key {
        "name" => n.name = r.text()?,
        "addr" => n.addr = r.text()?,
        "incarnation" => n.incarnation = r.text()?,
        "state" => {
            n.state = match r.text()? {
                "up" => State::Up,
                "joining" => State::Joining,
                "leaving" => State::Leaving,
                "draining" => State::Draining,
                "unreachable" => State::Unreachable,
                "away" => State::Away,
                _ => State::Other,
            }
        }
        "roles" => {
            let (mut list, mut roles) = (r.open(ARRAY)?, List::new());
            while r.more(&mut list) {
                roles.push(r.text()?);
            }
            n.roles = roles.into_slice();
        }
        "version" => n.version = r.text()?,
        "weight" => n.weight = r.uint()?,
        "zone" => n.zone = r.text()?,
        "tags" => n.tags = entries(r, Reader::text)?,
        "coord" => {
            n.coord = Column::read(r, &[86])?;
            if n.coord.len() < 4 {
                return Err("want a vector, error, adjustment and height");
            }
        }
        _ => node_load(r, n)?,
    }
    Ok(())
}

fn node_load<'a>(r: &mut Reader<'a>, n: &mut Node<'a>) -> Result<(), Error> {
    let mut keys = Keys::new(&[
        "cpu", "mem", "busy", "disk", "rate", "read", "work", "bytes", "delay", "depth", "write", "shards", "handled",
        "diskfree", "entities", "failures", "rate_fast", "rate_slow", "other_rate", "other_work", "other_bytes",
        "service_time", "metrics",
    ]);
    let l = &mut n.load;
    let figures = [
        &mut l.cpu, &mut l.mem, &mut l.busy, &mut l.disk, &mut l.rate, &mut l.read, &mut l.work, &mut l.bytes,
        &mut l.delay, &mut l.depth, &mut l.write, &mut l.shards, &mut l.handled, &mut l.diskfree, &mut l.entities,
        &mut l.failures, &mut l.rate_fast, &mut l.rate_slow, &mut l.other_rate, &mut l.other_work, &mut l.other_bytes,
        &mut l.service_time,
    ];
    let mut items = r.open(MAP)?;
    while r.more(&mut items) {
        match keys.index(r)? {
            Some(i) if i < figures.len() => *figures[i] = Some(r.uint()?),
            Some(_) => n.metrics = entries(r, Reader::uint)?,
            None => drop(r.skip()?),
        }
    }
    Ok(())
}
