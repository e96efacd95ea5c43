use std::time::Duration;

use crate::json::{ToJson, Value};

/// What a handler knows about its turn, and the work that it requests. The node does that work once the turn is
/// committed.
#[derive(Debug)]
pub struct Turn<'a> {
    pub(crate) id: &'a str,
    pub(crate) epoch: u64,
    pub(crate) now: i64,
    pub(crate) key: Option<&'a str>,
    pub(crate) is_new: bool,
    pub(crate) work: Work,
}

#[derive(Debug, Default)]
pub(crate) struct Work {
    pub(crate) alarms: Vec<(String, Option<Alarm>)>,
    pub(crate) sends: Vec<Outgoing>,
    pub(crate) tells: Vec<Outgoing>,
    pub(crate) effects: Vec<Effect>,
    pub(crate) delete: bool,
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

    /// Whether no turn has changed the state yet.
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
        self.work.sends.push(Outgoing::new(r#type, id, command, message.to_json(), then));
    }

    /// Sends a command to another entity at most once, without an answer.
    pub fn tell(&mut self, r#type: &str, id: &str, command: &str, message: impl ToJson) {
        self.work.tells.push(Outgoing::new(r#type, id, command, message.to_json(), None));
    }

    /// Requests outside work, which is tried until it has an answer. `then` names the handler of that answer.
    pub fn effect(&mut self, name: &str, message: impl ToJson, then: Option<&str>) {
        self.work.effects.push(Effect { name: name.into(), message: message.to_json(), then: then.map(String::from) });
    }

    /// Deletes the state at the end of the turn, and the alarms except those set after this call.
    pub fn delete(&mut self) {
        self.work.alarms.clear();
        self.work.delete = true;
    }
}

pub(crate) fn after(time: i64, delay: Duration) -> i64 {
    time.saturating_add(i64::try_from(delay.as_millis()).unwrap_or(i64::MAX))
}
