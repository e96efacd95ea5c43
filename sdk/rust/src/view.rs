//! What one call knows of an entity's collections: the entries that the node has sent, under the writes of the turns.
//!
//! A read of anything else records a need and returns an error. The call is then answered with the needs alone,
//! whatever the handler does with that error, and the node repeats it with those entries. Values are JSON text here.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use crate::collection::{Convert, EntryUpgrade};
use crate::json::{self, write_string, Reader};
use crate::{Error, FromJson, Result, ToJson, Value};

pub(crate) type Entries = BTreeMap<String, String>;

crate::record! {
    /// The keys from `from` and below `to`. An empty bound is no bound.
    #[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
    pub(crate) struct Span {
        pub(crate) from: String = String::new(),
        pub(crate) to: String = String::new(),
    }
}

pub(crate) fn below(key: &str, to: &str) -> bool {
    to.is_empty() || key < to
}

impl Span {
    pub(crate) fn new(from: &str, to: &str) -> Self {
        Self { from: from.into(), to: to.into() }
    }

    fn contains(&self, key: &str) -> bool {
        *self.from <= *key && below(key, &self.to)
    }

    pub(crate) fn intersect(&self, other: &Self) -> Self {
        let to = if !self.to.is_empty() && below(&self.to, &other.to) { &self.to } else { &other.to };
        Self::new(self.from.as_str().max(&other.from), to)
    }

    /// Returns the first keys that the entries have in this span, which must not be empty.
    pub(crate) fn take(&self, entries: &Entries, reverse: bool, limit: usize) -> Vec<String> {
        let end = if self.to.is_empty() { Bound::Unbounded } else { Bound::Excluded(&*self.to) };
        let mut keys = entries.range::<str, _>((Bound::Included(&*self.from), end)).map(|(key, _)| key.clone());
        std::iter::from_fn(|| if reverse { keys.next_back() } else { keys.next() }).take(limit).collect()
    }
}

#[derive(Debug, Default)]
pub(crate) struct Views {
    all: Vec<View>,
    pub(crate) upgrades: Vec<EntryUpgrade>,
}

impl Views {
    pub(crate) fn read(reader: &mut Reader) -> json::Result<Self> {
        let mut views = Vec::new();
        reader.object(|reader, name| View::read(&name, reader).map(|view| views.push(view)))?;
        Ok(Self { all: views, upgrades: Vec::new() })
    }

    pub(crate) fn of(&mut self, name: &str) -> &mut View {
        let i = self.all.iter().position(|view| view.name == name).unwrap_or(self.all.len());
        if i == self.all.len() {
            self.all.push(View { name: name.into(), covered: vec![Span::default()], ..View::default() });
        }
        self.all[i].convert = self.upgrades.iter().find(|upgrade| upgrade.name == name).map(|upgrade| upgrade.convert);
        &mut self.all[i]
    }

    pub(crate) fn stopped(&self) -> bool {
        self.all.iter().any(|view| view.need.is_some())
    }

    /// Keeps the turn's writes, and returns them as JSON, separated by commas.
    pub(crate) fn commit(&mut self) -> String {
        let mut out = String::new();
        self.all.iter_mut().for_each(|view| view.commit(&mut out));
        out
    }

    /// Undoes the writes that are not committed, and adds the turn's needs as JSON.
    pub(crate) fn end_turn(&mut self, needs: &mut Vec<String>) {
        for view in &mut self.all {
            view.roll_back();
            view.read.clear();
            let need = view.need.take().filter(|need| !needs.contains(need));
            needs.extend(need);
        }
    }
}

/// The error of a read that needs entries from the node.
pub(crate) fn stopped() -> Error {
    Error::failed("the turn is stopped, and runs again once the node has sent the entries that it reads")
}

#[derive(Debug, Default)]
pub(crate) struct View {
    /// Upgrades a value when it is read.
    pub(crate) convert: Option<Convert>,
    name: String,
    /// The current values of the keys that were sent or written.
    pub(crate) values: Entries,
    /// The keys whose values the current turn has read.
    pub(crate) read: BTreeSet<String>,
    /// The keys that the node has reported absent.
    absent: BTreeSet<String>,
    /// The spans of which every stored entry was sent, in order.
    covered: Vec<Span>,
    /// The number of stored entries that were not sent.
    unsent: u64,
    /// The written keys of which it is unknown whether they are stored.
    unresolved: BTreeSet<String>,
    /// The keys that the committed turns have written.
    written: BTreeSet<String>,
    /// The earlier values of the keys that the current turn has written. An empty text stands for no entry.
    undo: Entries,
    /// The need that has stopped the current turn.
    need: Option<String>,
}

impl View {
    fn read(name: &str, reader: &mut Reader) -> json::Result<Self> {
        let mut view = Self { name: name.into(), ..Self::default() };
        let mut count = 0_u64;
        reader.object(|reader, key| match &*key {
            "count" => reader.integer().map(|n| count = n),
            "entries" => {
                reader.array(|r| r.pair().map(|(k, v)| drop(view.values.insert(k.into(), v.into())))).map(drop)
            }
            "absent" => reader.array(|r| r.string().map(|key| view.absent.insert(key.into()))).map(drop),
            "ranges" => reader.array(|r| Span::from_json(r.value(json::MAX_DEPTH)?)).map(|spans| view.covered = spans),
            _ => reader.skip().map(drop),
        })?;
        view.unsent = count.saturating_sub(view.values.len() as u64);
        if view.unsent == 0 {
            view.covered = vec![Span::default()];
        }
        Ok(view)
    }

    /// Stops the turn unless `values` can answer for all the keys.
    pub(crate) fn require<'a>(&mut self, keys: impl IntoIterator<Item = &'a str>) -> Result<()> {
        let mut missing = BTreeSet::new();
        missing.extend(keys.into_iter().filter(|key| !self.knows(key)).map(String::from));
        if missing.is_empty() {
            return Ok(());
        }
        Err(self.stop(vec![("keys", missing.to_json())]))
    }

    pub(crate) fn count(&mut self) -> Result<u64> {
        if self.unresolved.is_empty() {
            return Ok(self.unsent + self.values.len() as u64);
        }
        Err(self.stop(vec![("keys", self.unresolved.to_json())]))
    }

    pub(crate) fn range(&mut self, span: &Span, reverse: bool, limit: usize) -> Result<Vec<String>> {
        if !below(&span.from, &span.to) {
            return Ok(Vec::new());
        }
        let cover = if reverse { self.cover_below(&span.to) } else { self.cover_of(&span.from) };
        let known = match cover {
            Some(cover) => span.intersect(cover),
            None => return Err(self.need_range(span, reverse, limit)),
        };
        let keys = known.take(&self.values, reverse, limit);
        if keys.len() == limit || known == *span {
            return Ok(keys);
        }
        let rest = if reverse { Span::new(&span.from, &known.from) } else { Span::new(&known.to, &span.to) };
        Err(self.need_range(&rest, reverse, limit - keys.len()))
    }

    /// Sets a value, or deletes the entry if the text is empty.
    pub(crate) fn write(&mut self, key: &str, text: String) {
        if !self.knows(key) {
            self.unresolved.insert(key.into());
        }
        let earlier = put(&mut self.values, key, text);
        self.undo.entry(key.into()).or_insert(earlier);
    }

    fn commit(&mut self, out: &mut String) {
        for key in std::mem::take(&mut self.undo).into_keys() {
            out.push_str(if out.is_empty() { "[" } else { ",[" });
            write_string(out, &self.name);
            out.push(',');
            write_string(out, &key);
            if let Some(text) = self.values.get(&key) {
                out.extend([",", text]);
            }
            out.push(']');
            self.written.insert(key);
        }
    }

    fn roll_back(&mut self) {
        for (key, text) in std::mem::take(&mut self.undo) {
            put(&mut self.values, &key, text);
            if !self.written.contains(&key) {
                self.unresolved.remove(&key);
            }
        }
    }

    fn knows(&self, key: &str) -> bool {
        self.cover_of(key).is_some()
            || self.values.contains_key(key)
            || self.absent.contains(key)
            || self.undo.contains_key(key)
            || self.written.contains(key)
    }

    fn cover_of(&self, key: &str) -> Option<&Span> {
        let end = self.covered.partition_point(|span| *span.from <= *key);
        self.covered[..end].last().filter(|span| span.contains(key))
    }

    /// Returns the covered span that reaches up to a bound.
    fn cover_below(&self, to: &str) -> Option<&Span> {
        let end = self.covered.partition_point(|span| below(&span.from, to));
        self.covered[..end].last().filter(|span| span.to.is_empty() || !below(&span.to, to))
    }

    fn need_range(&mut self, span: &Span, reverse: bool, missing: usize) -> Error {
        let written = self.undo.keys().filter(|key| !self.written.contains(*key)).chain(&self.written);
        let deleted = written.filter(|key| span.contains(key) && !self.values.contains_key(*key)).count();
        let bounds = [("from", &span.from), ("to", &span.to)].into_iter().filter(|(_, bound)| !bound.is_empty());
        let mut need: Vec<_> = bounds.map(|(name, bound)| (name, bound.to_json())).collect();
        need.push(("limit", (missing + deleted).to_json()));
        need.extend(reverse.then_some(("reverse", Value::Bool(true))));
        self.stop(need)
    }

    fn stop(&mut self, mut need: Vec<(&str, Value)>) -> Error {
        need.insert(0, ("collection", self.name.to_json()));
        self.need.get_or_insert_with(|| Value::object(need).to_string());
        stopped()
    }
}

/// Replaces a value, and returns the earlier one. An empty text stands for no entry.
pub(crate) fn put(entries: &mut Entries, key: &str, text: String) -> String {
    let earlier = if text.is_empty() { entries.remove(key) } else { entries.insert(key.into(), text) };
    earlier.unwrap_or_default()
}
