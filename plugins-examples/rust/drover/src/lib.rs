//! Strategies for Drover in Rust, without other crates; contract version 1 (pluginapi/strategy.cddl).
//!
//! State a [`policy`](mod@policy), or implement [`Strategy`] and hand it to [`strategy!`], once, in a `cdylib`.
//! What a [`Snapshot`] says is in range: an owner, candidate or target is an index
//! into the nodes, a shard is below [`Snapshot::shard_count`]. An input that is not of the contract is answered with an error that names the key; unknown
//! keys may hold any well-formed CBOR, in which at most 32 arrays, maps or strings of indefinite length are open at once.
//!
//! A strategy may use std: collections, `format!`, sorting. What [`List`] and [`filled`] give costs less, and is all free again at the next call: only the
//! memo survives a call, so `'static` means this call's. A panic traps, and logs its text with file and line.

use std::panic;

mod costs;
mod goal;
mod memory;
mod output;
mod placement;
pub mod policy;
mod reader;
mod snapshot;

pub use costs::Costs;
pub use goal::{Goal, GoalLoad, Measure, MAX_VIOLATIONS};
pub use memory::{filled, say, List};
pub use output::{answer_allocate, answer_configure, answer_describe, answer_goal, answer_rebalance};
pub use output::{Move, Plan, MAX_MEMO};
pub use placement::Placement;
pub use snapshot::{Column, Config, Node, NodeLoad, Pair, Snapshot, State, WHOLE};

/// Why something could not be done. [`say`] makes one of several texts.
pub type Error = &'static str;

/// A placement policy: a pure function of a snapshot.
pub trait Strategy {
    /// What it is, for people, and which keys its configuration may have.
    const DESCRIPTION: Description;
    /// Set it if a node's weight has no effect: operators who set a capacity are then warned.
    const IGNORES_CAPACITY: bool = false;
    /// The optional parts of the input that `allocate` and `rebalance` need, such as `"nodes.zone"`. `None` is all.
    const READS: Option<&'static [&'static str]> = None;
    /// Set it to be offered larger allocations: up to so many shards in one call.
    const MOST_SHARDS: u32 = 0;
    /// Refuses a configuration that is no good, when the strategy is loaded.
    fn configure(config: Config) -> Result<(), Error>;
    /// Sets `homes[i]` for the i-th of `s.shards`. They come as `None`: left without a home.
    fn allocate(s: &Snapshot, homes: &mut [Option<u32>]) -> Result<(), Error>;
    /// Runs after `allocate`, and may set `standbys[i]` to candidates other than `homes[i]`. The host chooses the rest.
    fn place_standbys(_s: &Snapshot, _homes: &[Option<u32>], _standbys: &mut [[Option<u32>; 2]]) -> Result<(), Error> {
        Ok(())
    }
    /// Calls [`Plan::push`] for each move, and [`Plan::move_standby`] for each move of a standby.
    fn rebalance(s: &Snapshot, plan: &mut Plan) -> Result<(), Error>;
    /// Says what the strategy aims at, given the input of a rebalance. Tests and rehearsals then hold it to that
    /// instead of an even placement. It never affects placement.
    fn goal(_s: &Snapshot) -> Result<Option<Goal>, Error> {
        Ok(None)
    }
}

/// What a strategy is.
pub struct Description {
    pub name: &'static str,
    pub version: &'static str,
    pub summary: &'static str,
    pub config: &'static [ConfigKey],
}

/// A key of the configuration.
pub struct ConfigKey {
    pub key: &'static str,
    pub default: Value,
    pub help: &'static str,
}

/// A default, and with it the kind of a key.
pub enum Value {
    /// `u64::MAX` says that there is no default.
    Uint(u64),
    Bool(bool),
    Text(&'static str),
    Int(i64),
    Float(f64),
    Texts(&'static [&'static str]),
    /// A table, which is empty by default.
    Table,
}

/// How much a line of the log matters.
#[derive(Clone, Copy)]
pub enum Level {
    Debug = -4,
    Info = 0,
    Warn = 4,
    Error = 8,
}

#[link(wasm_import_module = "drover")]
extern "C" {
    #[link_name = "log"]
    fn host_log(level: i32, text: *const u8, len: usize);
}

/// Writes to the node's log. It never changes a decision.
pub fn log(level: Level, text: &str) {
    unsafe { host_log(level as i32, text.as_ptr(), text.len()) }
}

/// Exports a [`Strategy`] as the contract has it.
#[macro_export]
macro_rules! strategy {
    ($strategy:ty) => {
        #[no_mangle]
        pub extern "C" fn drover_allocate(at: *const u8, len: usize) -> u64 {
            $crate::answer_allocate::<$strategy>(unsafe { core::slice::from_raw_parts(at, len) })
        }
        #[no_mangle]
        pub extern "C" fn drover_rebalance(at: *const u8, len: usize) -> u64 {
            $crate::answer_rebalance::<$strategy>(unsafe { core::slice::from_raw_parts(at, len) })
        }
        #[no_mangle]
        pub extern "C" fn drover_goal(at: *const u8, len: usize) -> u64 {
            $crate::answer_goal::<$strategy>(unsafe { core::slice::from_raw_parts(at, len) })
        }
        #[no_mangle]
        pub extern "C" fn drover_configure(at: *const u8, len: usize) -> u64 {
            $crate::answer_configure::<$strategy>(unsafe { core::slice::from_raw_parts(at, len) })
        }
        #[no_mangle]
        pub extern "C" fn drover_describe() -> u64 {
            $crate::answer_describe::<$strategy>()
        }
    };
}

#[no_mangle]
pub extern "C" fn drover_abi_v1() {}

#[no_mangle]
pub extern "C" fn drover_buffer(len: usize) -> *mut u8 {
    begin();
    memory::bytes(len as u64, 1)
}

/// Begins a call.
pub(crate) fn begin() {
    static mut LISTENS: bool = false;
    memory::reset();
    // One thread is all there is. The host keeps what the first call has set.
    unsafe {
        if !LISTENS {
            LISTENS = true;
            panic::set_hook(Box::new(|info| log(Level::Error, &info.to_string())));
        }
    }
}
