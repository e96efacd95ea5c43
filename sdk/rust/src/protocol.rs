//! Requests and answers, as docs/services/protocol.md specifies them.

use std::borrow::Cow;
use std::cell::RefCell;

use crate::json::{self, write_string, write_value, Reader, ToJson, Value};
use crate::service::Cause;
use crate::turn::Work;
use crate::unknown::{compare_fields, Unknown};
use crate::view::{stopped, Views};
use crate::{Error, Result, Service, State, Turn};

/// An entity's remaining turns are left for the next call once the answer has this size.
const FULL_ANSWER: usize = 4 << 20;

/// The answer in which the code only reads a state.
const CHECK: &str = "$drover.check";

#[derive(Default)]
struct Request<'a> {
    v: u32,
    op: Cow<'a, str>,
    checks: bool,
    entities: Vec<Entity<'a>>,
}

/// States and messages stay text at first, so that one which cannot be read affects only its entity or turn.
#[derive(Default)]
struct Entity<'a> {
    id: Cow<'a, str>,
    epoch: u64,
    version: u32,
    state: Option<&'a str>,
    next: u64,
    views: RefCell<Views>,
    turns: Vec<Input<'a>>,
}

#[derive(Default)]
struct Input<'a> {
    cause: Cause,
    name: Cow<'a, str>,
    message: Option<&'a str>,
    context: Option<&'a str>,
    now: i64,
    key: Option<Cow<'a, str>>,
    nonce: Option<Cow<'a, str>>,
}

fn read_request(text: &str) -> json::Result<Request<'_>> {
    let mut request = Request::default();
    Reader::new(text).object(|reader, key| match &*key {
        "v" => reader.integer().map(|v| request.v = v),
        "op" => reader.string().map(|op| request.op = op),
        "checks" => reader.skip().map(|checks| request.checks = checks == "true"),
        "entities" => reader.array(read_entity).map(|entities| request.entities = entities),
        _ => reader.skip().map(drop),
    })?;
    Ok(request)
}

fn read_entity<'a>(reader: &mut Reader<'a>) -> json::Result<Entity<'a>> {
    let mut entity = Entity::default();
    reader.object(|reader, key| match &*key {
        "id" => reader.string().map(|id| entity.id = id),
        "epoch" => reader.integer().map(|epoch| entity.epoch = epoch),
        "version" => reader.integer().map(|version| entity.version = version),
        "state" => reader.skip().map(|state| entity.state = Some(state)),
        "next" => reader.integer().map(|next| entity.next = next),
        "collections" => Views::read(reader).map(|views| entity.views = views.into()),
        "turns" => reader.array(read_input).map(|turns| entity.turns = turns),
        _ => reader.skip().map(drop),
    })?;
    Ok(entity)
}

fn read_input<'a>(reader: &mut Reader<'a>) -> json::Result<Input<'a>> {
    let mut input = Input::default();
    reader.object(|reader, key| match &*key {
        "command" => reader.string().map(|name| (input.cause, input.name) = (Cause::Command, name)),
        "alarm" => reader.string().map(|name| (input.cause, input.name) = (Cause::Alarm, name)),
        "answer" => reader.string().map(|name| (input.cause, input.name) = (Cause::Answer, name)),
        "message" => reader.skip().map(|message| input.message = Some(message)),
        "context" => reader.skip().map(|context| input.context = Some(context)),
        "now" => reader.integer().map(|now| input.now = now),
        "key" => reader.string().map(|key| input.key = Some(key)),
        "nonce" => reader.string().map(|nonce| input.nonce = Some(nonce)),
        _ => reader.skip().map(drop),
    })?;
    Ok(input)
}

impl<S: State> Service<S> {
    /// Answers a request of the protocol. The error says that it is not one which a module takes.
    pub fn handle(&self, request: &str) -> json::Result<String> {
        let request = read_request(request)?;
        let mut out = String::with_capacity(256);
        match (request.v, &*request.op) {
            (1, "describe") => write_value(&mut out, &self.describe(request.checks)),
            (1, "turns") => {
                out.push_str("{\"entities\":[");
                for (i, entity) in request.entities.iter().enumerate() {
                    out.push_str(if i == 0 { "{" } else { ",{" });
                    self.answer_entity(entity, &mut out);
                    out.push('}');
                }
                out.push_str("]}");
            }
            _ => return Err(json::Error::want("v 1, and op describe or turns")),
        }
        Ok(out)
    }

    fn describe(&self, checks: bool) -> Value {
        let reads: Vec<_> = self.handlers.iter().filter(|h| h.reads).map(|h| h.name).collect();
        let members = [
            ("v", 1.to_json()),
            ("name", self.name.to_json()),
            ("release", self.release.to_json()),
            ("version", self.version.to_json()),
            ("reads", reads.to_json()),
        ];
        Value::object(members.into_iter().chain(checks.then(|| ("checks", true.to_json()))))
    }

    /// Writes the members of an entity's answer.
    fn answer_entity(&self, entity: &Entity, out: &mut String) {
        entity.views.borrow_mut().upgrades = self.entry_upgrades.clone();
        let (start, mut needs) = (out.len(), Vec::new());
        out.push_str("\"turns\":[");
        let changed = self.run_entity(entity, out, &mut needs);
        out.push(']');
        if !needs.is_empty() {
            out.truncate(start);
            out.extend(["\"need\":[", &needs.join(","), "]"]);
        } else if let Some(state) = changed {
            write_member(out, "version", &self.version.to_json());
            write_member(out, "state", &state);
        }
    }

    /// Writes the outcomes of an entity's turns, and returns the state if it is to be stored.
    fn run_entity(&self, entity: &Entity, out: &mut String, needs: &mut Vec<String>) -> Option<Value> {
        let mut state = entity.state.map_or_else(|| Ok(S::default()), |text| self.load(entity.version, text));
        let (mut changed, mut next) = (false, entity.next);
        let mut unknown = match entity.state {
            Some(_) if entity.version != self.version => Unknown::Upgraded,
            state => state.map_or(Unknown::None, Unknown::Unchecked),
        };
        for (i, input) in entity.turns.iter().enumerate() {
            if i > 0 {
                if out.len() + needs.iter().map(String::len).sum::<usize>() >= FULL_ANSWER {
                    break;
                }
                out.push(',');
            }
            let mut turn = Turn {
                id: &entity.id,
                epoch: entity.epoch,
                now: input.now,
                key: input.key.as_deref(),
                nonce: input.nonce.as_deref(),
                context: input.context,
                is_new: entity.state.is_none() && !changed,
                next,
                views: &entity.views,
                work: Work::default(),
            };
            let outcome = match &mut state {
                Ok(state) if input.cause == Cause::Answer && input.name == CHECK => {
                    compare_fields(entity.state.filter(|_| entity.version == self.version), &state.to_json())
                }
                Ok(state) => self.run_turn(state, &mut unknown, &mut changed, input, &mut turn),
                Err(error) => Err(error.clone()),
            };
            entity.views.borrow_mut().end_turn(needs);
            // Entries are stored only beside a state.
            changed |= entity.state.is_none() && !turn.work.writes.is_empty();
            write_outcome(out, &outcome, &turn.work);
            next += turn.work.append.len() as u64;
            if turn.work.delete {
                return None;
            }
        }
        state.ok().filter(|_| changed).map(|state| unknown.finish(&state))
    }

    /// Runs one turn, and undoes it unless it commits.
    fn run_turn(
        &self,
        state: &mut S,
        unknown: &mut Unknown,
        changed: &mut bool,
        input: &Input,
        turn: &mut Turn,
    ) -> Result<Value> {
        let handler = self.route(input.cause, &input.name).ok_or_else(|| self.unknown(input.cause, &input.name))?;
        let message = input.message.unwrap_or("null").parse();
        let message = message.map_err(|error| Error::Bad(format!("{}: {}", handler.name, error)))?;
        if handler.reads && self.migrate.is_none() {
            return (handler.run)(state, message, turn);
        }
        let before = state.clone();
        let mut outcome = match &self.migrate {
            Some(migrate) => migrate(state, turn).and_then(|()| (handler.run)(state, message, turn)),
            None => (handler.run)(state, message, turn),
        };
        if turn.views.borrow().stopped() {
            outcome = Err(stopped());
        }
        if commits(&outcome) && !handler.reads && !turn.work.delete {
            outcome = unknown.follow(&before, state).map(|store| *changed |= store).and(outcome);
        }
        if commits(&outcome) && !handler.reads {
            turn.work.writes = turn.views.borrow_mut().commit();
        } else {
            (*state, turn.work) = (before, Work::default());
        }
        outcome
    }
}

fn commits(outcome: &Result<Value>) -> bool {
    matches!(outcome, Ok(_) | Err(Error::RefusedAndKept(_)))
}

fn write_outcome(out: &mut String, outcome: &Result<Value>, work: &Work) {
    let (key, value) = match outcome {
        Ok(reply) => ("{\"reply\":", Cow::Borrowed(reply)),
        Err(Error::Refused(refusal)) => ("{\"refused\":", Cow::Owned(refusal.to_json())),
        Err(Error::RefusedAndKept(refusal)) => ("{\"keep\":true,\"refused\":", Cow::Owned(refusal.to_json())),
        Err(Error::Bad(text)) => ("{\"bad\":", Cow::Owned(text.to_json())),
        Err(Error::Failed(text)) => ("{\"failed\":", Cow::Owned(text.to_json())),
    };
    out.push_str(key);
    write_value(out, &value);
    if !work.alarms.is_empty() {
        let alarms = work.alarms.iter().map(|(name, alarm)| (name.as_str(), alarm.to_json()));
        write_member(out, "alarms", &Value::object(alarms));
    }
    write_list(out, "sends", &work.sends);
    write_list(out, "tells", &work.tells);
    write_list(out, "effects", &work.effects);
    write_list(out, "cancel", &work.cancel);
    if !work.append.is_empty() {
        write_member(out, "append", &work.append.to_json());
    }
    if !work.writes.is_empty() && !work.delete {
        out.extend([",\"writes\":[", &work.writes, "]"]);
    }
    if work.trim > 0 {
        write_member(out, "trim", &work.trim.to_json());
    }
    out.push_str(if work.delete { ",\"delete\":true}" } else { "}" });
}

/// Writes sends, tells or effects. The node takes no null for a missing `then`.
fn write_list(out: &mut String, key: &str, records: &[impl ToJson]) {
    let mut records: Vec<_> = records.iter().map(ToJson::to_json).collect();
    for record in &mut records {
        if let Value::Object(members) = record {
            members.retain(|(key, value)| key != "then" || *value != Value::Null);
        }
    }
    if !records.is_empty() {
        write_member(out, key, &Value::Array(records));
    }
}

fn write_member(out: &mut String, key: &str, value: &Value) {
    out.push(',');
    write_string(out, key);
    out.push(':');
    write_value(out, value);
}
