//! Evaluates the terms of a policy: see docs/strategies/policies.md.
//!
//! Write a function from [`Settings`] to a [`Policy`], and hand it to [`policy!`](crate::policy!).
//! `drover strategy link` then adds the search, which decides, to the module.

use crate::{output, say, Config, ConfigKey, Description, Error, Node, Snapshot, Value};

mod terms;

#[doc(hidden)]
pub use terms::{answer_price, answer_terms};

/// The loads that every type has. A text without # names a metric.
pub const SHARDS: &str = "#shards";
/// Messages a second.
pub const TRAFFIC: &str = "#traffic";
/// Bytes of state.
pub const BYTES: &str = "#bytes";

const MAX_LOADS: usize = 4;
const MAX_RULES: usize = 14;

type OfNode = Box<dyn Fn(&Node) -> u64>;
type Shards = Option<Box<dyn Fn(u32) -> bool>>;
type Price = Box<dyn Fn(&Snapshot, u32, u32) -> u64>;

/// One rule, limit, spread, load or share, with the keys of `drover_terms`.
struct Term {
    kind: &'static str,
    name: &'static str,
    of: &'static str,
    percent: u64,
    shards: Shards,
    figure: OfNode,
    hard: bool,
    group: Option<Box<dyn Fn(u32) -> u32>>,
}

/// States where shards belong. `require`, `limit`, `spread`, `prefer` and `balance` are in order of rank.
#[derive(Default)]
pub struct Policy {
    name: &'static str,
    terms: Vec<Term>,
    price: Option<Price>,
    budget: u64,
    tolerance: u64,
}

impl Policy {
    /// Returns a policy without terms, which balances the shards.
    pub fn new(name: &'static str) -> Self {
        Policy { name, ..Policy::default() }
    }

    /// Names the nodes that all shards must use, even if they then have no owner. A type with standbys refuses it.
    pub fn require(self, nodes: impl Fn(&Node) -> bool + 'static) -> Self {
        self.with("require", "", 0, None, one_if(nodes))
    }

    /// Is [`Policy::require`] for some shards.
    pub fn require_for(self, shards: impl Fn(u32) -> bool + 'static, nodes: impl Fn(&Node) -> bool + 'static) -> Self {
        self.with("require", "", 0, Some(Box::new(shards)), one_if(nodes))
    }

    /// Sets the most of a load that a node may hold. An earlier limit matters more.
    pub fn limit(self, of: &'static str, most: impl Fn(&Node) -> u64 + 'static) -> Self {
        self.with("limit", of, 0, None, Box::new(most))
    }

    /// Is [`Policy::limit`] where only some shards count.
    pub fn limit_for(
        self, shards: impl Fn(u32) -> bool + 'static, of: &'static str, most: impl Fn(&Node) -> u64 + 'static,
    ) -> Self {
        self.with("limit", of, 0, Some(Box::new(shards)), Box::new(most))
    }

    /// Makes the limit before this call hard: a shard waits without an owner, rather than take a node over it.
    pub fn hard(mut self) -> Self {
        self.last("limit", "hard follows a limit").hard = true;
        self
    }

    /// Divides the shards over failure domains, such as `|n| n.zone` or `|n| n.name`. An earlier spread matters more.
    pub fn spread(self, by: impl for<'a> Fn(&Node<'a>) -> &'a str + 'static) -> Self {
        self.with("spread", "", 0, None, domain(by))
    }

    /// Is [`Policy::spread`] where only some shards count.
    pub fn spread_for(
        self, shards: impl Fn(u32) -> bool + 'static, by: impl for<'a> Fn(&Node<'a>) -> &'a str + 'static,
    ) -> Self {
        self.with("spread", "", 0, Some(Box::new(shards)), domain(by))
    }

    /// Makes the spread before this call divide each group of shards on its own. A group is any number.
    pub fn grouped(mut self, group: impl Fn(u32) -> u32 + 'static) -> Self {
        self.last("spread", "grouped follows a spread").group = Some(Box::new(group));
        self
    }

    /// Names the nodes to use while they have room. An earlier preference matters more.
    pub fn prefer(self, nodes: impl Fn(&Node) -> bool + 'static) -> Self {
        self.with("prefer", "", 0, None, one_if(nodes))
    }

    /// Is [`Policy::prefer`] for some shards.
    pub fn prefer_for(self, shards: impl Fn(u32) -> bool + 'static, nodes: impl Fn(&Node) -> bool + 'static) -> Self {
        self.with("prefer", "", 0, Some(Box::new(shards)), one_if(nodes))
    }

    /// Names the rule, limit or spread before this call, for the reasons of moves and waits.
    pub fn named(mut self, name: &'static str) -> Self {
        self.terms.last_mut().expect("named follows a rule or a limit").name = name;
        self
    }

    /// Evens out a load by the nodes' weights.
    pub fn balance(self, of: &'static str) -> Self {
        self.balance_by(of, |node| node.weight.max(1))
    }

    /// Evens out a load by a capacity in any unit.
    pub fn balance_by(self, of: &'static str, capacity: impl Fn(&Node) -> u64 + 'static) -> Self {
        self.with("balance", of, 0, None, Box::new(capacity))
    }

    /// Gives some nodes together a fixed percentage of each load. The other nodes divide the rest.
    pub fn share(self, percent: u64, nodes: impl Fn(&Node) -> bool + 'static) -> Self {
        self.with("share", "", percent, None, one_if(nodes))
    }

    /// Sets the cost of moving a shard to a node. The default is 1.
    pub fn price(self, price: impl Fn(&Snapshot, u32, u32) -> u64 + 'static) -> Self {
        Policy { price: Some(Box::new(price)), ..self }
    }

    /// Sets the most that the moves of one rebalance may cost. One move is always allowed.
    pub fn budget(self, budget: u64) -> Self {
        Policy { budget, ..self }
    }

    /// Sets the percentage by which measured loads may differ. The default is 6, and the most is 50.
    pub fn tolerance(self, tolerance: u64) -> Self {
        Policy { tolerance, ..self }
    }

    fn with(mut self, kind: &'static str, of: &'static str, percent: u64, shards: Shards, figure: OfNode) -> Self {
        self.terms.push(Term { kind, name: "", of, percent, shards, figure, hard: false, group: None });
        self
    }

    fn last(&mut self, kind: &str, otherwise: &str) -> &mut Term {
        self.terms.last_mut().filter(|t| t.kind == kind).expect(otherwise)
    }

    fn all(&self, kind: &'static str) -> impl Iterator<Item = &Term> {
        self.terms.iter().filter(move |t| t.kind == kind)
    }

    fn validate(&self) -> Result<(), Error> {
        let exceeds = |kinds: &[&'static str], most| kinds.iter().any(|kind| self.all(kind).count() > most);
        if exceeds(&["balance", "limit", "share"], MAX_LOADS) || exceeds(&["require", "prefer"], MAX_RULES) {
            Err("policy: want at most 4 loads, 4 limits, 4 shares and 14 rules of each kind")
        } else if exceeds(&["spread"], MAX_LOADS) || self.all("spread").chain(self.all("prefer")).count() > MAX_RULES {
            Err("policy: want at most 4 spreads, and at most 14 spreads and preferences together")
        } else if self.all("balance").chain(self.all("limit")).any(|t| t.of.is_empty()) {
            Err("policy: a load or a limit needs a name")
        } else if self.terms.iter().any(|t| t.of.starts_with('#') && ![SHARDS, TRAFFIC, BYTES].contains(&t.of)) {
            Err("policy: want the constant for shards, traffic or bytes, or a metric's name without #")
        } else if self.terms.iter().map(|t| t.percent.min(101)).sum::<u64>() > 100 {
            Err("policy: the shares add up to more than 100 percent")
        } else if self.tolerance > 50 {
            Err("policy: want a tolerance of at most 50 percent")
        } else {
            Ok(())
        }
    }
}

/// Gives each node the 64-bit FNV-1a hash of its domain.
fn domain(by: impl for<'a> Fn(&Node<'a>) -> &'a str + 'static) -> OfNode {
    let step = |hash: u64, byte: u8| (hash ^ byte as u64).wrapping_mul(1099511628211);
    Box::new(move |node| by(node).bytes().fold(14695981039346656037, step))
}

fn one_if(matches: impl Fn(&Node) -> bool + 'static) -> OfNode {
    Box::new(move |node| matches(node) as u64)
}

/// Reads `[type.config]` of node.toml. Each key that a policy reads appears in the strategy's description, and a value
/// of the wrong kind is refused when the strategy is loaded.
#[derive(Default)]
pub struct Settings<'a> {
    config: Config<'a>,
    keys: Vec<ConfigKey>,
    error: Option<Error>,
}

impl Settings<'_> {
    /// Returns the text of a key, or the default if it is missing.
    pub fn text(&mut self, key: &'static str, default: &'static str, help: &'static str) -> &'static str {
        let value = self.config.text(key, default);
        self.note(ConfigKey { key, default: Value::Text(default), help }, value.err());
        say(&[value.unwrap_or(default)])
    }

    /// Returns the whole number of a key, or the default if it is missing.
    pub fn uint(&mut self, key: &'static str, default: u64, help: &'static str) -> u64 {
        let value = self.config.uint(key, default);
        self.note(ConfigKey { key, default: Value::Uint(default), help }, value.err());
        value.unwrap_or(default)
    }

    fn note(&mut self, key: ConfigKey, error: Option<Error>) {
        self.error = self.error.or(error);
        if !self.keys.iter().any(|k| k.key == key.key) {
            self.keys.push(key);
        }
    }
}

/// Exports the policy of a function `fn(&mut Settings) -> Policy`.
#[macro_export]
macro_rules! policy {
    ($policy:path) => {
        #[no_mangle]
        pub extern "C" fn drover_terms(at: *const u8, len: usize) -> u64 {
            $crate::policy::answer_terms($policy, unsafe { core::slice::from_raw_parts(at, len) })
        }
        #[no_mangle]
        pub extern "C" fn drover_price(shard: u32, to: u32) -> u64 {
            $crate::policy::answer_price(shard, to)
        }
        #[no_mangle]
        pub extern "C" fn drover_configure(at: *const u8, len: usize) -> u64 {
            $crate::policy::answer_configure($policy, unsafe { core::slice::from_raw_parts(at, len) })
        }
        #[no_mangle]
        pub extern "C" fn drover_describe() -> u64 {
            $crate::policy::answer_describe($policy)
        }
    };
}

type Source = fn(&mut Settings) -> Policy;

fn read(source: Source, config: Config) -> Result<Policy, Error> {
    let mut settings = Settings { config, ..Settings::default() };
    let policy = source(&mut settings);
    settings.error.map_or_else(|| policy.validate(), Err)?;
    Ok(policy)
}

#[doc(hidden)]
pub fn answer_configure(source: Source, input: &[u8]) -> u64 {
    output::configured(input, |config| {
        read(source, config).and_then(|_| config.move_limit(0, u64::MAX)).map(|_| output::Writer::map(0))
    })
}

#[doc(hidden)]
pub fn answer_describe(source: Source) -> u64 {
    crate::begin();
    let mut settings = Settings::default();
    let help = "most moves of one rebalance; 0 moves nothing; not set: as many as the host takes";
    settings.uint("max_moves", u64::MAX, help);
    let help = "most moves of one rebalance as a share of all shards with a home, from 0 to 1; one move is always \
                allowed";
    settings.note(ConfigKey { key: "max_moves_share", default: Value::Float(1.0), help }, None);
    let policy = source(&mut settings);
    let (small, large) = (Node { weight: 100, ..Node::empty() }, Node { weight: 1000, ..Node::empty() });
    let ignores = policy.all("balance").map(|t| (t.figure)(&small) == (t.figure)(&large)).min() == Some(true);
    let name = if policy.name.is_empty() { "policy" } else { policy.name };
    output::described(Description { name, version: "1", summary: "", config: settings.keys.leak() }, ignores)
}
