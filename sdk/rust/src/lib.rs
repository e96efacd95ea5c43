//! Durable services for Drover, as WebAssembly modules.
//!
//! A [`Service`] names the handlers of an entity type. The node stores the state, and calls the module for each turn.
//!
//! ```
//! use drover_service::{export, testing::Entity, Service};
//!
//! fn counter() -> Service<i64> {
//!     Service::new("counter").command("add", |count, n: i64, _turn| {
//!         *count += n;
//!         Ok(*count)
//!     })
//! }
//!
//! export!(counter);
//!
//! let mut entity = Entity::new(counter(), "a");
//! assert_eq!(entity.ask("add", 2), Ok(2));
//! ```
#![warn(missing_docs)]

mod collection;
mod error;
#[doc(hidden)]
pub mod guest;
pub mod json;
mod protocol;
mod service;
pub mod testing;
mod turn;
mod unknown;
mod view;

pub use collection::{Collection, Item, Range};
pub use error::{Answer, Error, Refusal, Result};
pub use guest::{log, Level};
pub use json::{FromJson, ToJson, Value};
pub use service::{Service, State};
pub use turn::{Effect, EffectOptions, Outgoing, Turn};
