//! Runs a service in an ordinary `cargo test`, without a node.

mod entries;

use std::collections::BTreeMap;
use std::time::Duration;

use self::entries::{limit, Tables};
use crate::collection::is_key;
use crate::json::{self, FromJson, ToJson, Value};
use crate::service::Cause;
use crate::turn::{after, Alarm};
use crate::{Answer, Collection, Effect, Error, Outgoing, Result, Service, State};

/// The time at which a test starts, in milliseconds since 1970.
pub const START: i64 = 1_800_000_000_000;

/// One entity with its own clock. Every turn goes through JSON, as on a node.
pub struct Entity<S> {
    /// The sends of all committed turns.
    pub sends: Vec<Outgoing>,
    /// Their tells.
    pub tells: Vec<Outgoing>,
    /// Their effects.
    pub effects: Vec<Effect>,
    /// The IDs of the effects that they have cancelled.
    pub cancelled: Vec<String>,
    /// The context of the next turn. Set it before [`Entity::answer`].
    pub context: Value,
    /// The entries of its log, by position.
    pub log: BTreeMap<u64, Value>,
    next: u64,
    turns: u64,
    tables: Tables,
    service: Service<S>,
    id: String,
    now: i64,
    stored: Option<(u32, Value)>,
    alarms: BTreeMap<String, Alarm>,
}

impl<S: State> Entity<S> {
    /// Returns a new entity.
    pub fn new(service: Service<S>, id: &str) -> Self {
        let (sends, tells, effects, cancelled, context, log, stored, alarms) = Default::default();
        Self {
            sends,
            tells,
            effects,
            cancelled,
            context,
            log,
            next: 1,
            turns: 0,
            tables: Tables::default(),
            service,
            id: id.into(),
            now: START,
            stored,
            alarms,
        }
    }

    /// Sets the stored state, for example to one of an older version.
    pub fn with_state(mut self, version: u32, state: impl ToJson) -> Self {
        self.stored = Some((version, state.to_json()));
        self
    }

    /// Adds entries to a collection. A new entity also gets its initial state. Panics if a key is invalid.
    pub fn with_entries<V>(
        mut self,
        collection: &Collection<V>,
        entries: impl IntoIterator<Item = (impl AsRef<str>, impl ToJson)>,
    ) -> Self {
        let table = self.tables.0.entry(collection.name.into()).or_default();
        for (key, value) in entries {
            assert!(is_key(key.as_ref()), "a key must have 1 to 512 bytes");
            table.insert(key.as_ref().into(), value.to_json().to_string());
        }
        self.stored.get_or_insert_with(|| (self.service.version, S::default().to_json()));
        self
    }

    /// The stored entries of a collection. Panics if a value is not a `V`.
    pub fn entries<V: FromJson + ToJson>(&self, collection: &Collection<V>) -> BTreeMap<String, V> {
        let entries = self.tables.0.get(collection.name).into_iter().flatten();
        entries.map(|(key, text)| (key.clone(), collection.decode(text).expect("unreadable value"))).collect()
    }

    /// Runs a command. Panics if the reply is not an `R`.
    #[track_caller]
    pub fn ask<R: FromJson>(&mut self, command: &str, message: impl ToJson) -> Result<R> {
        let reply = self.turn(Cause::Command, command, message.to_json())?;
        Ok(R::from_json(reply).expect("the reply has another type"))
    }

    /// Delivers the answer to a send or an effect.
    pub fn answer(&mut self, then: &str, answer: Answer<impl ToJson>) -> Result<()> {
        self.turn(Cause::Answer, then, answer.to_json()).map(drop)
    }

    /// Advances the clock, and runs each alarm at its time. It stops at the first alarm without a reply.
    pub fn advance(&mut self, time: Duration) -> Result<()> {
        let end = after(self.now, time);
        while let Some((name, alarm)) = self.take_due(end) {
            self.now = self.now.max(alarm.at);
            if let Err(error) = self.turn(Cause::Alarm, &name, alarm.message.clone()) {
                if matches!(error, Error::Bad(_) | Error::Failed(_)) {
                    self.alarms.insert(name, alarm);
                }
                return Err(error);
            }
        }
        self.now = end;
        Ok(())
    }

    /// The stored state, if there is one. Panics if the service cannot read it.
    pub fn state(&self) -> Option<S> {
        let (version, state) = self.stored.as_ref()?;
        Some(self.service.load(*version, &state.to_string()).expect("unreadable state"))
    }

    /// The time of an alarm, if it is set.
    pub fn alarm(&self, name: &str) -> Option<i64> {
        self.alarms.get(name).map(|alarm| alarm.at)
    }

    fn take_due(&mut self, end: i64) -> Option<(String, Alarm)> {
        let (name, _) = self.alarms.iter().filter(|(_, alarm)| alarm.at <= end).min_by_key(|(_, alarm)| alarm.at)?;
        self.alarms.remove_entry(&name.clone())
    }

    fn turn(&mut self, cause: Cause, name: &str, message: Value) -> Result<Value> {
        self.turns += 1;
        let turn = Value::object([
            (cause.key(), name.to_json()),
            ("message", message),
            ("now", self.now.to_json()),
            ("nonce", format!("turn-{}", self.turns).to_json()),
            ("context", std::mem::take(&mut self.context)),
        ]);
        let mut entity = vec![("id", self.id.to_json()), ("epoch", 1.to_json()), ("turns", Value::Array(vec![turn]))];
        entity.push(("next", self.next.to_json()));
        if let Some((version, state)) = &self.stored {
            entity.extend([("version", version.to_json()), ("state", state.clone())]);
        }
        let mut result = self.tables.call(|collections| {
            let entity = entity.iter().cloned().chain([("collections", collections)]);
            let request = format!(r#"{{"v":1,"op":"turns","entities":[{}]}}"#, Value::object(entity));
            let mut answer: Value = self.service.handle(&request)?.parse()?;
            Ok(answer.take::<Vec<Value>>("entities")?.remove(0))
        })?;
        let mut outcome = result.take::<Vec<Value>>("turns")?.remove(0);
        let stored = result.take::<Option<u32>>("version")?.zip(Some(result.take::<Value>("state")?));
        self.check_limits(&stored, outcome.clone())?;
        self.tables.apply(outcome.take_or("writes", Vec::new)?)?;
        self.stored = stored.or_else(|| self.stored.take());
        self.commit(&mut outcome)?;
        match (outcome.take("refused")?, outcome.take("bad")?, outcome.take("failed")?) {
            (Some(refusal), ..) if outcome.take_or("keep", || false)? => Err(Error::RefusedAndKept(refusal)),
            (Some(refusal), ..) => Err(Error::Refused(refusal)),
            (_, Some(text), _) => Err(Error::Bad(text)),
            (.., Some(text)) => Err(Error::Failed(text)),
            _ => Ok(outcome.take("reply")?),
        }
    }

    /// Applies a node's limits to the state and the work of a turn; see docs/reference/limits.md.
    fn check_limits(&self, after: &Option<(u32, Value)>, mut outcome: Value) -> Result<()> {
        let size = |value: &Value| value.to_string().len();
        let command_size = |name: &str, message: &Value| size(&name.to_json()) + size(message) + 4;
        if let Some((version, state)) = after {
            let most =
                self.stored.as_ref().map_or(0, |(old, state)| if old < version { 4 << 20 } else { size(state) });
            limit(size(state), most.max(1 << 20), "bytes in the state")?;
        }
        let appends = outcome.take_or("append", Vec::<Value>::new)?;
        limit(appends.len(), 10_000, "entries appended in a turn")?;
        limit(appends.iter().map(size).max().unwrap_or(0), 1 << 20, "bytes in an entry of the log")?;
        for key in ["sends", "tells", "effects"] {
            for mut work in outcome.take_or(key, Vec::<Value>::new)? {
                if size(&work.take("context")?) > 16 << 10 {
                    return Err(Error::failed("a context has more than 16 KiB: keep the data in the state"));
                }
                if let Some(command) = work.take::<Option<String>>("command")? {
                    limit(command_size(&command, &work.take("message")?), (5 << 20) - 256, "bytes in a send")?;
                }
            }
        }
        let deleted = outcome.take_or("delete", || false)?;
        let changes = outcome.take_or("alarms", BTreeMap::<String, Option<Alarm>>::new)?;
        let kept = self.alarms.iter().filter(|(name, _)| !deleted && !changes.contains_key(*name));
        let alarms = kept.chain(changes.iter().filter_map(|(name, alarm)| Some((name, alarm.as_ref()?))));
        let sizes: Vec<_> = alarms.map(|(name, alarm)| command_size(name, &alarm.message)).collect();
        limit(sizes.len(), 1000, "alarms of an entity")?;
        limit(sizes.iter().sum(), 4 << 20, "bytes in the alarms of an entity")
    }

    fn commit(&mut self, outcome: &mut Value) -> json::Result<()> {
        for value in outcome.take_or("append", Vec::<Value>::new)? {
            self.log.insert(self.next, value);
            self.next += 1;
        }
        self.log = self.log.split_off(&(outcome.take_or("trim", || 0u64)? + 1));
        if outcome.take_or("delete", || false)? {
            self.log.clear();
            self.tables.0.clear();
            self.stored = None;
            self.alarms.clear();
        }
        for (name, alarm) in outcome.take_or("alarms", BTreeMap::<String, Option<Alarm>>::new)? {
            match alarm {
                Some(alarm) => self.alarms.insert(name, alarm),
                None => self.alarms.remove(&name),
            };
        }
        self.sends.extend(outcome.take_or("sends", Vec::<Outgoing>::new)?);
        self.tells.extend(outcome.take_or("tells", Vec::<Outgoing>::new)?);
        self.cancelled.extend(outcome.take_or("cancel", Vec::<String>::new)?);
        self.effects.extend(outcome.take_or("effects", Vec::<Effect>::new)?);
        Ok(())
    }
}
