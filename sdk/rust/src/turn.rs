use std::cell::RefCell;
use std::time::Duration;

use crate::json::{self, FromJson, ToJson, Value};
use crate::view::Views;
use crate::{Error, Result};

const MAX_POSITION: u64 = (1 << 53) - 1;

/// What a handler knows about its turn, and the work that it requests. The node does that work once the turn is
/// committed.
#[derive(Debug)]
pub struct Turn<'a> {
    pub(crate) id: &'a str,
    pub(crate) epoch: u64,
    pub(crate) now: i64,
    pub(crate) key: Option<&'a str>,
    pub(crate) nonce: Option<&'a str>,
    pub(crate) context: Option<&'a str>,
    pub(crate) is_new: bool,
    pub(crate) next: u64,
    pub(crate) views: &'a RefCell<Views>,
    pub(crate) work: Work,
}

#[derive(Debug, Default)]
pub(crate) struct Work {
    pub(crate) alarms: Vec<(String, Option<Alarm>)>,
    pub(crate) sends: Vec<Value>,
    pub(crate) tells: Vec<Outgoing>,
    pub(crate) effects: Vec<Value>,
    pub(crate) cancel: Vec<String>,
    pub(crate) delete: bool,
    pub(crate) append: Vec<Value>,
    pub(crate) trim: u64,
    /// JSON arrays, separated by commas.
    pub(crate) writes: String,
}

crate::record! {
    #[derive(Debug)]
    pub(crate) struct Alarm {
        pub(crate) at: i64,
        pub(crate) message: Value,
    }

    /// A command for another entity.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Outgoing {
        /// The type of the receiver.
        pub r#type: String,
        /// Its id.
        pub id: String,
        /// The name of the command.
        pub command: String,
        /// Its message.
        pub message: Value,
        /// The handler of the answer.
        pub then: Option<String>,
    }

    /// Outside work, which the node requests from the type's `url`.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Effect {
        /// The name of the effect.
        pub name: String,
        /// Its message.
        pub message: Value,
        /// The handler of the answer.
        pub then: Option<String>,
    }
}

/// The settings of one effect. Fill the rest with `..Default::default()`.
#[derive(Clone, Debug, Default)]
pub struct EffectOptions<'a> {
    /// Names the effect for [`Turn::cancel_effect`].
    pub id: Option<&'a str>,
    /// The time for each attempt, up to an hour.
    pub timeout: Option<Duration>,
    /// After this many failures the answer is the refusal `gave-up`.
    pub attempts: Option<u32>,
    /// Comes back through [`Turn::context`].
    pub context: Value,
    /// Gives the effect the log's entries after this position, up to the last one of this turn.
    pub log_after: Option<u64>,
}

/// Returns a record with those of the members that are not null.
fn with(record: impl ToJson, members: impl IntoIterator<Item = (&'static str, Value)>) -> Value {
    let mut value = record.to_json();
    if let Value::Object(all) = &mut value {
        all.extend(members.into_iter().filter(|(_, v)| *v != Value::Null).map(|(key, v)| (key.to_owned(), v)));
    }
    value
}

impl Outgoing {
    fn new(r#type: &str, id: &str, command: &str, message: Value, then: Option<&str>) -> Self {
        Self { r#type: r#type.into(), id: id.into(), command: command.into(), message, then: then.map(String::from) }
    }
}

impl Turn<'_> {
    /// The id of the entity.
    pub fn id(&self) -> &str {
        self.id
    }

    /// The epoch of the shard's owner, which can serve as a fencing token.
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// The time of the turn, in milliseconds since 1970. A module has no other clock.
    pub fn now(&self) -> i64 {
        self.now
    }

    /// The idempotency key of the command.
    pub fn key(&self) -> Option<&str> {
        self.key
    }

    /// An ID that is unique within the entity, and the same each time the handler runs to fetch entries.
    pub fn turn_id(&self) -> Result<String> {
        let text =
            "the node has sent no ID for this turn: upgrade the nodes, or send the command with an idempotency key";
        Ok(format!("{}-{}", self.now, self.key.or(self.nonce).ok_or_else(|| Error::failed(text))?))
    }

    /// In an answer, the context of its send or effect. Without one it converts `null`.
    pub fn context<T: FromJson>(&self) -> json::Result<T> {
        T::from_json(self.context.unwrap_or("null").parse()?)
    }

    /// Whether no turn has changed the state or written an entry yet.
    pub fn is_new(&self) -> bool {
        self.is_new
    }

    /// Sets an alarm for a time in milliseconds since 1970. It replaces an alarm of the same name.
    pub fn alarm_at(&mut self, name: &str, at: i64, message: impl ToJson) {
        self.set_alarm(name, Some(Alarm { at, message: message.to_json() }));
    }

    /// Sets an alarm relative to [`Turn::now`].
    pub fn alarm_after(&mut self, name: &str, delay: Duration, message: impl ToJson) {
        self.alarm_at(name, after(self.now, delay), message);
    }

    /// Cancels an alarm, if it is set.
    pub fn cancel_alarm(&mut self, name: &str) {
        self.set_alarm(name, None);
    }

    fn set_alarm(&mut self, name: &str, alarm: Option<Alarm>) {
        self.work.alarms.retain(|(other, _)| other != name);
        self.work.alarms.push((name.into(), alarm));
    }

    /// Sends a command to another entity, which handles it exactly once. `then` names the handler of the answer.
    pub fn send(&mut self, r#type: &str, id: &str, command: &str, message: impl ToJson, then: Option<&str>) {
        self.work.sends.push(Outgoing::new(r#type, id, command, message.to_json(), then).to_json());
    }

    /// Like [`Turn::send`], with a value that comes back through [`Turn::context`].
    pub fn send_with(
        &mut self,
        r#type: &str,
        id: &str,
        command: &str,
        message: impl ToJson,
        then: &str,
        context: impl ToJson,
    ) {
        let send = Outgoing::new(r#type, id, command, message.to_json(), Some(then));
        self.work.sends.push(with(send, [("context", context.to_json())]));
    }

    /// Sends a command to another entity at most once, without an answer.
    pub fn tell(&mut self, r#type: &str, id: &str, command: &str, message: impl ToJson) {
        self.work.tells.push(Outgoing::new(r#type, id, command, message.to_json(), None));
    }

    /// Requests outside work, which is tried until it has an answer. `then` names the handler of that answer.
    pub fn effect(&mut self, name: &str, message: impl ToJson, then: Option<&str>) {
        self.effect_with(name, message, then, EffectOptions::default());
    }

    /// Like [`Turn::effect`], with options.
    pub fn effect_with(&mut self, name: &str, message: impl ToJson, then: Option<&str>, options: EffectOptions) {
        let effect = Effect { name: name.into(), message: message.to_json(), then: then.map(String::from) };
        let members = [
            ("id", options.id.to_json()),
            ("timeout", options.timeout.map(|timeout| after(0, timeout)).to_json()),
            ("attempts", options.attempts.to_json()),
            ("context", options.context),
            ("log", options.log_after.map(|after| Value::object([("after", after.to_json())])).to_json()),
        ];
        self.work.effects.push(with(effect, members));
    }

    /// Sets the wait after the first failure of the effect that this turn has requested last, up to an hour. By default
    /// it is 100 ms. It doubles up to a minute.
    pub fn retry_delay(&mut self, delay: Duration) -> Result<()> {
        let effect = self.work.effects.pop().ok_or_else(|| Error::failed("call retry_delay after effect"))?;
        self.work.effects.push(with(effect, [("retryDelay", after(0, delay).to_json())]));
        Ok(())
    }

    /// Ends the unfinished effects of earlier turns that have this ID. Their answer is the refusal `cancelled`.
    pub fn cancel_effect(&mut self, id: &str) {
        self.work.cancel.push(id.into());
    }

    /// The position that the next entry of the log gets. It fails if the node is too old to keep logs.
    pub fn next_position(&self) -> Result<u64> {
        if self.next == 0 {
            return Err(Error::failed(
                "logs need a newer node, and cluster version 8: upgrade the nodes, then run drover cluster upgrade",
            ));
        }
        Ok(self.next + self.work.append.len() as u64)
    }

    /// Adds a value, as JSON of at most 1 MiB, to the entity's log, and returns its position.
    pub fn append(&mut self, value: impl ToJson) -> Result<u64> {
        let position = self.next_position()?;
        self.work.append.push(value.to_json());
        Ok(position)
    }

    /// Removes the log's entries up to and including a position.
    pub fn trim(&mut self, position: u64) -> Result<()> {
        self.next_position()?;
        self.work.trim = self.work.trim.max(position.min(MAX_POSITION));
        Ok(())
    }

    /// Deletes the state, collections and log when the turn ends, and the alarms except those set after this call.
    pub fn delete(&mut self) {
        self.work.alarms.clear();
        self.work.delete = true;
    }
}

pub(crate) fn after(time: i64, delay: Duration) -> i64 {
    time.saturating_add(i64::try_from(delay.as_millis()).unwrap_or(i64::MAX))
}
