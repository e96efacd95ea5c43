//! A collection as a handler uses it: checks keys and bounds, and converts values.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::marker::PhantomData;

use crate::unknown::keep_fields;
use crate::view::{Span, View};
use crate::{Error, FromJson, Result, ToJson, Turn, Value};

pub(crate) const MAX_READS: usize = 10_000;

/// The answer in which `drover entity upgrade` takes one step.
pub(crate) const UPGRADE: &str = "$drover.upgrade";

pub(crate) type Convert = fn(Value) -> Result<Value>;

/// How the entries of a collection are brought to their present form.
#[derive(Clone, Copy)]
pub(crate) struct EntryUpgrade {
    pub(crate) name: &'static str,
    pub(crate) convert: Convert,
    pub(crate) store: fn(&'static str, &mut Turn, Vec<String>) -> Result<()>,
}

impl std::fmt::Debug for EntryUpgrade {
    fn fmt(&self, f: &mut std::fmt::Formatter) -> std::fmt::Result {
        f.write_str(self.name)
    }
}

/// Handles `UPGRADE`. The state is upgraded and migrated as in any turn.
pub(crate) fn upgrade_step(mut step: Value, turn: &mut Turn) -> Result<Vec<&'static str>> {
    let (name, upgrades) = (step.take::<String>("collection")?, turn.views.borrow().upgrades.clone());
    if let Some(upgrade) = upgrades.iter().find(|upgrade| upgrade.name == name) {
        (upgrade.store)(upgrade.name, turn, step.take("keys")?)?;
    }
    Ok(upgrades.iter().map(|upgrade| upgrade.name).collect())
}

/// Stores entries as they are read.
pub(crate) fn store_upgraded<V: FromJson + ToJson>(
    name: &'static str,
    turn: &mut Turn,
    keys: Vec<String>,
) -> Result<()> {
    let collection = Collection::<V>::new(name);
    for (key, value) in collection.get_many(turn, keys)? {
        collection.update(turn, &key, &value)?;
        if collection.get(turn, &key)?.map(|again| sorted(again.to_json())) != Some(sorted(value.to_json())) {
            return Err(unsettled(name));
        }
    }
    Ok(())
}

/// Sorts the members of all objects, for a comparison.
fn sorted(value: Value) -> Value {
    match value {
        Value::Array(items) => Value::Array(items.into_iter().map(sorted).collect()),
        Value::Object(members) => {
            let members: BTreeMap<_, _> = members.into_iter().map(|(key, value)| (key, sorted(value))).collect();
            Value::Object(members.into_iter().collect())
        }
        other => other,
    }
}

fn unsettled(name: &str) -> Error {
    Error::Failed(format!("the upgrade of {} changes its own result: it must leave a present entry as it is", name))
}

/// An ordered map in each entity, of which a turn loads only the entries that it reads. Writes commit with the turn.
///
/// A read returns an error if the node has yet to send its entries. Pass it on with `?`: the turn then runs again.
pub struct Collection<V> {
    pub(crate) name: &'static str,
    values: PhantomData<fn() -> V>,
}

/// Selects entries by key. All bounds apply together, and an empty one is no bound.
#[derive(Clone, Copy, Debug, Default)]
pub struct Range<'a> {
    /// What the keys begin with.
    pub prefix: &'a str,
    /// An inclusive lower bound.
    pub from: &'a str,
    /// An exclusive lower bound.
    pub after: &'a str,
    /// An exclusive upper bound.
    pub before: &'a str,
    /// Starts at the highest key.
    pub reverse: bool,
    /// The most entries to return, from 1 to 10 000.
    pub limit: usize,
}

/// An entry of a collection. As JSON it is `{"key":…,"value":…}`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Item<V> {
    /// Its key.
    pub key: String,
    /// A copy of its value.
    pub value: V,
}

impl<V: ToJson> ToJson for Item<V> {
    fn to_json(&self) -> crate::Value {
        crate::Value::object([("key", self.key.to_json()), ("value", self.value.to_json())])
    }
}

impl<V: FromJson> FromJson for Item<V> {
    fn from_json(mut item: crate::Value) -> crate::json::Result<Self> {
        Ok(Self { key: item.take("key")?, value: item.take("value")? })
    }
}

impl<V: FromJson + ToJson> Collection<V> {
    /// Declares a collection. An invalid name panics, which for a `const` is a compile error.
    pub const fn new(name: &'static str) -> Self {
        assert!(is_name(name.as_bytes()), "want a name of up to 64 letters, digits, _ and -, with a letter first");
        Self { name, values: PhantomData }
    }

    /// Returns a copy of a value.
    pub fn get(&self, turn: &Turn, key: &str) -> Result<Option<V>> {
        self.with(turn, |view| {
            view.require(is_key(key).then_some(key))?;
            view.values.contains_key(key).then(|| self.read(view, key)).transpose()
        })
    }

    /// Returns the entries that exist, after at most one round trip to the node.
    pub fn get_many(
        &self,
        turn: &Turn,
        keys: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Result<BTreeMap<String, V>> {
        let mut keys: Vec<_> = keys.into_iter().filter(|key| is_key(key.as_ref())).collect();
        self.with(turn, |view| {
            view.require(keys.iter().map(AsRef::as_ref))?;
            keys.retain(|key| view.values.contains_key(key.as_ref()));
            keys.iter().map(|key| Ok((key.as_ref().to_owned(), self.read(view, key.as_ref())?))).collect()
        })
    }

    /// Stores a value. It refuses with `bad-key` unless the key has 1 to 512 bytes. It fails if the turn has read an
    /// entry under the key which has fields that `V` lacks, as after a rollback, and the value differs. Only
    /// [`update`](Self::update) and [`replace`](Self::replace) say whether those fields belong to the new value.
    pub fn set(&self, turn: &mut Turn, key: &str, value: &V) -> Result<()> {
        self.write(turn, key, value, false)
    }

    /// Like [`set`](Self::set), for a changed copy of the entry that the turn has read: the fields that `V` lacks stay.
    pub fn update(&self, turn: &mut Turn, key: &str, value: &V) -> Result<()> {
        self.write(turn, key, value, true)
    }

    fn write(&self, turn: &mut Turn, key: &str, value: &V, is_copy: bool) -> Result<()> {
        if !is_key(key) {
            return Err(Error::refused("bad-key", "a key must be 1 to 512 bytes of valid Unicode"));
        }
        self.with(turn, |view| {
            let text = match view.read.get(key).and_then(|key| view.values.get(key)) {
                Some(stored) => keep_fields(&self.upgraded(view, stored)?, value, is_copy)?.to_string(),
                None => value.to_json().to_string(),
            };
            self.decode(&text)?; // or no later turn could read it
            view.write(key, text);
            Ok(())
        })
    }

    /// Like [`set`](Self::set), for a value that is unrelated to the previous one: it keeps none of that one's fields.
    pub fn replace(&self, turn: &mut Turn, key: &str, value: &V) -> Result<()> {
        self.decode(&value.to_json().to_string())?; // a value that is refused deletes nothing
        self.delete(turn, key);
        self.set(turn, key, value)
    }

    /// Deletes an entry, if it exists.
    pub fn delete(&self, turn: &mut Turn, key: &str) {
        if is_key(key) {
            self.with(turn, |view| view.write(key, String::new()));
        }
    }

    /// Returns the number of entries.
    pub fn count(&self, turn: &Turn) -> Result<u64> {
        self.with(turn, View::count)
    }

    /// Returns entries in the order of their keys' bytes.
    pub fn range(&self, turn: &Turn, range: Range) -> Result<Vec<Item<V>>> {
        if !(1..=MAX_READS).contains(&range.limit) {
            return Err(Error::Failed(format!("the limit of a range must be from 1 to {}", MAX_READS)));
        }
        let after = if range.after.is_empty() { String::new() } else { format!("{}\0", range.after) };
        let prefix = Span::new(range.prefix, &prefix_end(range.prefix));
        let span = Span::new(range.from.max(&after), range.before).intersect(&prefix);
        self.with(turn, |view| {
            let keys = view.range(&span, range.reverse, range.limit)?;
            keys.into_iter().map(|key| Ok(Item { value: self.read(view, &key)?, key })).collect()
        })
    }

    fn with<T>(&self, turn: &Turn, run: impl FnOnce(&mut View) -> T) -> T {
        run(turn.views.borrow_mut().of(self.name))
    }

    fn read(&self, view: &mut View, key: &str) -> Result<V> {
        view.read.insert(key.into());
        self.decode(&self.upgraded(view, &view.values[key])?)
    }

    fn upgraded<'a>(&self, view: &View, text: &'a str) -> Result<Cow<'a, str>> {
        let convert = match view.convert {
            Some(convert) => convert,
            None => return Ok(Cow::Borrowed(text)),
        };
        let failed = |error| Error::Failed(format!("cannot upgrade a value of {}: {}", self.name, error));
        let stored: Value = text.parse().map_err(Error::from).map_err(failed)?;
        let upgraded = convert(stored.clone()).map_err(failed)?;
        if upgraded != stored && sorted(convert(upgraded.clone()).map_err(failed)?) != sorted(upgraded.clone()) {
            return Err(unsettled(self.name));
        }
        Ok(Cow::Owned(upgraded.to_string()))
    }

    pub(crate) fn decode(&self, text: &str) -> Result<V> {
        let value = text.parse().and_then(V::from_json);
        value.map_err(|error| Error::Failed(format!("cannot read a value of {}: {}", self.name, error)))
    }
}

pub(crate) fn is_key(key: &str) -> bool {
    (1..=512).contains(&key.len())
}

const fn is_name(name: &[u8]) -> bool {
    let mut i = 0;
    while i < name.len() && (name[i].is_ascii_alphanumeric() || matches!(name[i], b'_' | b'-')) {
        i += 1;
    }
    i == name.len() && matches!(i, 1..=64) && name[0].is_ascii_alphabetic()
}

/// Returns the smallest string above all that have the prefix, or "" if there is none.
fn prefix_end(prefix: &str) -> String {
    let mut end = prefix.trim_end_matches(char::MAX).to_owned();
    let next = end.pop().and_then(|last| (last..=char::MAX).nth(1));
    end.extend(next);
    end
}
