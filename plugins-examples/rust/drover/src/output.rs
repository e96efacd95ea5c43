//! The answer, and the calls that the host makes.

use crate::{
    filled,
    memory::List,
    reader::{Reader, ARRAY, BYTES, FALSE, FLOAT, MAP, NEGATIVE, NULL, TEXT, TRUE, UINT},
    say,
    snapshot::{Config, Snapshot},
    Description, Error, Measure, Strategy, Value, MAX_VIOLATIONS,
};

#[derive(Clone, Copy)]
pub struct Move {
    pub shard: u32,
    /// None: allocate is asked once the shard is free.
    pub target: Option<u32>,
    pub reason: Option<&'static str>,
}

/// The most bytes that [`Plan::remember`] may be given.
pub const MAX_MEMO: usize = 65536;

/// The moves of a rebalance.
pub struct Plan {
    moves: List<Move>,
    /// Shard, from and to. None leaves the balancing of standbys to the host.
    standbys: Option<List<[u32; 3]>>,
    limit: u64,
    memo: List<u8>,
    /// Of the whole plan.
    pub reason: Option<&'static str>,
}

impl Plan {
    /// Adds a move. It returns false, and adds nothing, where the host would take no more.
    pub fn push(&mut self, m: Move) -> bool {
        let room = (self.moves.len() as u64) < self.limit;
        if room {
            self.moves.push(m);
        }
        room
    }

    pub fn moves(&self) -> &[Move] {
        &self.moves
    }

    /// Copies a memo of at most [`MAX_MEMO`] bytes, which the following calls get as [`Snapshot::memo`]. A rebalance
    /// that does not call it leaves an empty one.
    pub fn remember(&mut self, memo: &[u8]) {
        self.memo = List::new();
        self.memo.extend(memo);
    }

    /// Takes over the balancing of standbys for this round: the host only replaces those that are missing.
    pub fn keep_standbys(&mut self) {
        self.standbys.get_or_insert_with(List::new);
    }

    /// Moves an in-sync standby to a candidate without a replica of the shard, and implies [`Plan::keep_standbys`].
    /// It returns false, and adds nothing, where the host would take no more.
    pub fn move_standby(&mut self, shard: u32, from: u32, to: u32) -> bool {
        let standbys = self.standbys.get_or_insert_with(List::new);
        let room = (standbys.len() as u64) < self.limit;
        if room {
            standbys.push([shard, from, to]);
        }
        room
    }
}

pub(crate) struct Writer(List<u8>);

impl Writer {
    pub(crate) fn map(entries: u64) -> Self {
        let mut w = Writer(List::new());
        w.head(MAP, entries);
        w
    }

    pub(crate) fn head(&mut self, major: u8, n: u64) {
        let bytes = n.to_be_bytes();
        let (info, from) = match n {
            0..=23 => (n as u8, 8),
            24..=0xff => (24, 7),
            0x100..=0xffff => (25, 6),
            0x1_0000..=0xffff_ffff => (26, 4),
            _ => (27, 0),
        };
        self.0.push(major << 5 | info);
        self.0.extend(&bytes[from..]);
    }

    pub(crate) fn text(&mut self, s: &str) {
        self.head(TEXT, s.len() as u64);
        self.0.extend(s.as_bytes());
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8]) {
        self.head(BYTES, bytes.len() as u64);
        self.0.extend(bytes);
    }

    // These write one entry of a map. A loop over an array of entries would add 20 KB to a debug build.
    pub(crate) fn string(&mut self, key: &str, text: &str) {
        self.text(key);
        self.text(text);
    }

    pub(crate) fn flag(&mut self, key: &str, set: bool) {
        self.text(key);
        self.0.push(if set { TRUE } else { FALSE });
    }

    pub(crate) fn number(&mut self, key: &str, number: u64) {
        self.text(key);
        self.head(UINT, number);
    }

    fn numbers<T: Copy + Into<u64>>(&mut self, key: &str, numbers: &[T]) {
        self.text(key);
        self.head(ARRAY, numbers.len() as u64);
        for n in numbers {
            self.head(UINT, (*n).into());
        }
    }

    fn texts(&mut self, texts: &[impl AsRef<str>]) {
        self.head(ARRAY, texts.len() as u64);
        for text in texts {
            self.text(text.as_ref());
        }
    }

    fn measure(&mut self, measure: Option<Measure>, metric: &str) {
        self.string("metric", metric);
        if let Some(measure) = measure {
            self.string("measure", ["shards", "traffic", "bytes", "none"][measure as usize]);
        }
    }

    fn node(&mut self, node: Option<u32>) {
        match node {
            Some(n) => self.head(UINT, n as u64),
            None => self.0.push(NULL),
        }
    }

    fn answer(self) -> u64 {
        #[cfg(target_os = "wasi")] // A strategy never exits, so nothing else would write an unfinished line.
        let _ = std::io::Write::flush(&mut std::io::stdout());
        let out = self.0.into_slice();
        (out.as_ptr() as u64) << 32 | out.len() as u64
    }
}

pub(crate) fn answer(result: Result<Writer, Error>) -> u64 {
    let w = result.unwrap_or_else(|error| {
        let mut w = Writer::map(1);
        w.text("error");
        w.text(error);
        w
    });
    w.answer()
}

pub fn answer_allocate<S: Strategy>(input: &[u8]) -> u64 {
    let decide = || {
        let s = Snapshot::read(input, "allocate")?;
        let homes = filled(s.shards.len(), None);
        S::allocate(&s, homes)?;
        let standbys = filled(homes.len(), [None; 2]);
        S::place_standbys(&s, homes, standbys)?;
        let placed = standbys.iter().any(|nodes| *nodes != [None; 2]);
        let mut w = Writer::map(1 + placed as u64);
        w.text("homes");
        w.head(ARRAY, homes.len() as u64);
        for home in homes {
            w.node(*home);
        }
        if placed {
            w.text("standbys");
            w.head(ARRAY, standbys.len() as u64);
            for nodes in standbys {
                w.head(ARRAY, nodes.iter().flatten().count() as u64);
                nodes.iter().flatten().for_each(|node| w.head(UINT, *node as u64));
            }
        }
        Ok(w)
    };
    answer(decide())
}

pub fn answer_rebalance<S: Strategy>(input: &[u8]) -> u64 {
    let decide = || {
        let s = Snapshot::read(input, "rebalance")?;
        let mut plan = Plan { moves: List::new(), standbys: None, limit: s.max_moves, memo: List::new(), reason: None };
        S::rebalance(&s, &mut plan)?;
        let remembers = !plan.memo.is_empty();
        let mut w = Writer::map(1 + plan.reason.is_some() as u64 + plan.standbys.is_some() as u64 + remembers as u64);
        if remembers {
            w.text("memo");
            w.bytes(&plan.memo);
        }
        w.text("moves");
        w.head(ARRAY, plan.moves.len() as u64);
        for m in plan.moves() {
            w.head(ARRAY, 2 + m.reason.is_some() as u64);
            w.head(UINT, m.shard as u64);
            w.node(m.target);
            if let Some(reason) = m.reason {
                w.text(reason);
            }
        }
        if let Some(reason) = plan.reason {
            w.text("reason");
            w.text(reason);
        }
        if let Some(standbys) = &plan.standbys {
            w.text("standbys");
            w.head(ARRAY, standbys.len() as u64);
            for m in standbys.iter() {
                w.head(ARRAY, 3);
                m.iter().for_each(|n| w.head(UINT, *n as u64));
            }
        }
        Ok(w)
    };
    answer(decide())
}

pub fn answer_goal<S: Strategy>(input: &[u8]) -> u64 {
    let state = || {
        let goal = match S::goal(&Snapshot::read(input, "rebalance")?)? {
            Some(goal) => goal,
            None => {
                let mut w = Writer(List::new());
                w.0.push(NULL);
                return Ok(w);
            }
        };
        let mut w = Writer::map(16 + goal.measure.is_some() as u64);
        w.measure(goal.measure, &goal.metric);
        w.text("loads");
        w.head(ARRAY, goal.loads.len() as u64);
        for load in &goal.loads {
            w.head(MAP, 2 + load.measure.is_some() as u64);
            w.measure(load.measure, &load.metric);
            w.numbers("capacities", &load.capacities);
        }
        w.text("metrics");
        w.texts(&goal.metrics[..]);
        w.numbers("groups", &goal.groups);
        w.numbers("unplaceable", &goal.unplaceable);
        w.number("tolerance", goal.tolerance);
        w.number("moves_percent", goal.moves_percent);
        w.number("above", goal.above);
        w.number("below", goal.below);
        w.flag("hashed", goal.hashed);
        w.flag("own_standbys", goal.own_standbys);
        w.numbers("costs", &goal.costs);
        w.numbers("shares", &goal.shares);
        w.numbers("fixed", &goal.fixed);
        w.text("unmet");
        w.texts(&goal.unmet[..]);
        w.text("violations");
        w.texts(&goal.violations[..goal.violations.len().min(MAX_VIOLATIONS)]);
        Ok(w)
    };
    answer(state())
}

pub fn answer_configure<S: Strategy>(input: &[u8]) -> u64 {
    configured(input, |config| {
        S::configure(config)?;
        let mut w = Writer::map(1 + S::READS.is_some() as u64);
        w.number("most_shards", S::MOST_SHARDS as u64);
        if let Some(names) = S::READS {
            w.text("reads");
            w.texts(names);
        }
        Ok(w)
    })
}

pub(crate) fn configured(input: &[u8], configure: impl FnOnce(Config) -> Result<Writer, Error>) -> u64 {
    let mut r = Reader::new(input);
    let config = r.skip().and_then(|raw| r.end().map(|()| Config(raw))).map_err(|e| say(&["config: ", e]));
    answer(config.and_then(configure))
}

pub fn answer_describe<S: Strategy>() -> u64 {
    crate::begin();
    described(S::DESCRIPTION, S::IGNORES_CAPACITY)
}

pub(crate) fn described(d: Description, ignores_capacity: bool) -> u64 {
    let mut w = Writer::map(if ignores_capacity { 5 } else { 4 });
    w.string("name", d.name);
    w.string("summary", d.summary);
    w.string("version", d.version);
    if ignores_capacity {
        w.text("ignores_capacity");
        w.0.push(TRUE);
    }
    w.text("config");
    w.head(MAP, d.config.len() as u64);
    for k in d.config {
        w.text(k.key);
        w.head(MAP, 3);
        w.text("help");
        w.text(k.help);
        w.text("type");
        w.text(match k.default {
            Value::Uint(_) => "uint",
            Value::Bool(_) => "bool",
            Value::Text(_) => "string",
            Value::Int(_) => "int",
            Value::Float(_) => "float",
            Value::Texts(_) => "list",
            Value::Table => "table",
        });
        w.text("default");
        match k.default {
            Value::Uint(u64::MAX) => w.0.push(NULL),
            Value::Uint(n) => w.head(UINT, n),
            Value::Bool(b) => w.0.push(if b { TRUE } else { FALSE }),
            Value::Text(s) => w.text(s),
            Value::Int(n) if n < 0 => w.head(NEGATIVE, !n as u64),
            Value::Int(n) => w.head(UINT, n as u64),
            Value::Float(f) => {
                w.0.push(FLOAT);
                w.0.extend(&f.to_be_bytes());
            }
            Value::Texts(texts) => w.texts(texts),
            Value::Table => w.head(MAP, 0),
        }
    }
    w.answer()
}
