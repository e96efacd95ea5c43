use crate::collection::{store_upgraded, upgrade_step, EntryUpgrade, UPGRADE};
use crate::json::{FromJson, ToJson, Value};
use crate::{Answer, Collection, Error, Result, Turn};

/// The state of an entity. A new entity has the default. `Clone` undoes a turn, and `PartialEq` detects a change.
pub trait State: FromJson + ToJson + Default + Clone + PartialEq + 'static {}

impl<S: FromJson + ToJson + Default + Clone + PartialEq + 'static> State for S {}

/// What causes a turn. Each has its own names, so a caller cannot forge an alarm or an answer.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Cause {
    #[default]
    Command,
    Alarm,
    Answer,
}

impl Cause {
    pub(crate) fn key(self) -> &'static str {
        match self {
            Self::Command => "command",
            Self::Alarm => "alarm",
            Self::Answer => "answer",
        }
    }
}

type Run<S> = Box<dyn Fn(&mut S, Value, &mut Turn) -> Result<Value>>;
type Migrate<S> = Box<dyn Fn(&mut S, &mut Turn) -> Result<()>>;
type Upgrade<S> = Box<dyn Fn(Value) -> Result<S>>;

pub(crate) struct Handler<S> {
    cause: Cause,
    pub(crate) name: &'static str,
    pub(crate) reads: bool,
    pub(crate) run: Run<S>,
}

/// The handlers of an entity type whose state is `S`. A message that does not convert to the type that its handler
/// takes is [`Error::Bad`].
pub struct Service<S> {
    pub(crate) name: &'static str,
    pub(crate) release: &'static str,
    pub(crate) version: u32,
    pub(crate) handlers: Vec<Handler<S>>,
    pub(crate) migrate: Option<Migrate<S>>,
    pub(crate) entry_upgrades: Vec<EntryUpgrade>,
    upgrades: Vec<(u32, Upgrade<S>)>,
}

impl<S: State> Service<S> {
    /// Returns a service without handlers, whose state has version 1.
    pub fn new(name: &'static str) -> Self {
        let (handlers, entry_upgrades, upgrades) = Default::default();
        let service = Self { name, release: "", version: 1, handlers, migrate: None, entry_upgrades, upgrades };
        service.add(Cause::Answer, UPGRADE, false, |_, step, turn| upgrade_step(step, turn))
    }

    /// Sets the text by which operators tell releases apart.
    pub fn release(mut self, release: &'static str) -> Self {
        self.release = release;
        self
    }

    /// Sets the version of the state. Each older version that may still be stored needs an [`upgrade`](Self::upgrade).
    pub fn version(mut self, version: u32) -> Self {
        self.version = version;
        self
    }

    /// Converts a state of an older version to the current one. The next turn that commits stores the result.
    pub fn upgrade<Old: FromJson>(mut self, from: u32, convert: impl Fn(Old) -> S + 'static) -> Self {
        self.upgrades.push((from, Box::new(move |state| Ok(convert(Old::from_json(state)?)))));
        self
    }

    /// Converts the older entries of a collection. The function gets every entry that is read, and must return a
    /// present one as it is. Raise the version with each change of it. `drover entity upgrade` stores the results.
    pub fn upgrade_entries<V: FromJson + ToJson>(
        mut self,
        collection: Collection<V>,
        convert: fn(Value) -> Result<Value>,
    ) -> Self {
        let name = collection.name;
        assert!(self.version > 1, "raise the version first, so that older code refuses upgraded entries");
        assert!(self.entry_upgrades.iter().all(|other| other.name != name), "{} is upgraded twice", name);
        self.entry_upgrades.push(EntryUpgrade { name, convert, store: store_upgraded::<V> });
        self
    }

    /// Sets a function that runs before each handler, as part of its turn, to move data into collections.
    pub fn migrate(mut self, migrate: impl Fn(&mut S, &mut Turn) -> Result<()> + 'static) -> Self {
        assert!(self.migrate.is_none(), "migrate is set twice");
        self.migrate = Some(Box::new(migrate));
        self
    }

    /// Adds a command.
    pub fn command<M: FromJson, R: ToJson>(
        self,
        name: &'static str,
        handler: impl Fn(&mut S, M, &mut Turn) -> Result<R> + 'static,
    ) -> Self {
        self.add(Cause::Command, name, false, handler)
    }

    /// Adds a command that changes nothing. Clients can watch it.
    pub fn read<M: FromJson, R: ToJson>(
        self,
        name: &'static str,
        handler: impl Fn(&S, M, &Turn) -> Result<R> + 'static,
    ) -> Self {
        self.add(Cause::Command, name, true, move |state, message, turn| handler(state, message, turn))
    }

    /// Adds the handler of an alarm.
    pub fn alarm<M: FromJson>(
        self,
        name: &'static str,
        handler: impl Fn(&mut S, M, &mut Turn) -> Result<()> + 'static,
    ) -> Self {
        self.add(Cause::Alarm, name, false, handler)
    }

    /// Adds the handler of the answers to sends and effects that name it as `then`.
    pub fn answer<T: FromJson>(
        self,
        name: &'static str,
        handler: impl Fn(&mut S, Answer<T>, &mut Turn) -> Result<()> + 'static,
    ) -> Self {
        self.add(Cause::Answer, name, false, handler)
    }

    fn add<M: FromJson, R: ToJson>(
        mut self,
        cause: Cause,
        name: &'static str,
        reads: bool,
        handler: impl Fn(&mut S, M, &mut Turn) -> Result<R> + 'static,
    ) -> Self {
        assert!(self.handler(cause, name).is_none(), "the {} {} is added twice", cause.key(), name);
        let run: Run<S> = Box::new(move |state, message, turn| {
            let message = M::from_json(message).map_err(|error| Error::Bad(format!("{}: {}", name, error)))?;
            Ok(handler(state, message, turn)?.to_json())
        });
        self.handlers.push(Handler { cause, name, reads, run });
        self
    }

    pub(crate) fn handler(&self, cause: Cause, name: &str) -> Option<&Handler<S>> {
        self.handlers.iter().find(|handler| handler.cause == cause && handler.name == name)
    }

    /// Like `handler`, but an alarm may have an item, as in `remind:7`.
    pub(crate) fn route(&self, cause: Cause, name: &str) -> Option<&Handler<S>> {
        let without_item = || name.rsplit_once(':').filter(|_| cause == Cause::Alarm);
        self.handler(cause, name).or_else(|| self.route(cause, without_item()?.0))
    }

    pub(crate) fn unknown(&self, cause: Cause, name: &str) -> Error {
        let declared = self.handlers.iter().filter(|h| h.cause == cause && h.name != UPGRADE);
        let known: Vec<_> = declared.map(|h| h.name).collect();
        Error::Bad(format!("unknown {} \"{:.200}\": {} has [{}]", cause.key(), name, self.name, known.join(", ")))
    }

    /// Reads a stored state.
    pub(crate) fn load(&self, version: u32, text: &str) -> Result<S> {
        let load = || match self.upgrades.iter().find(|(from, _)| *from == version) {
            _ if version == self.version => Ok(S::from_json(text.parse()?)?),
            Some((_, upgrade)) if version < self.version => upgrade(text.parse()?),
            _ => Err(Error::Failed(format!("the code has version {} and no upgrade from it", self.version))),
        };
        load().map_err(|error| Error::Failed(format!("cannot read the state of version {}: {}", version, error)))
    }
}
