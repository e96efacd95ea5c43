//! The collections of an entity in the test kit. It answers needs and enforces the limits as a node does.

use std::collections::{BTreeMap, BTreeSet};

use crate::collection::MAX_READS;
use crate::view::{below, put, Entries, Span};
use crate::{Error, FromJson, Result, ToJson, Value};

const MAX_VALUE: usize = 1 << 20;
const MAX_TURN_BYTES: usize = 4 << 20;
const MAX_COLLECTIONS: usize = 64;
const MAX_WRITES: usize = 100_000;
const MAX_ROUNDS: usize = 256;

pub(super) fn limit(amount: usize, most: usize, what: &str) -> Result<()> {
    if amount > most {
        return Err(Error::refused("too-large", format!("{} {}: the limit is {}", amount, what, most)));
    }
    Ok(())
}

/// The part of a collection that a turn has asked for.
#[derive(Default)]
struct Selection {
    keys: BTreeSet<String>,
    spans: BTreeSet<Span>,
    bytes: usize,
}

impl Selection {
    fn add(&mut self, entries: &Entries, mut need: Value) -> Result<()> {
        let keys = match need.take("keys")? {
            Some(keys) => keys,
            None => self.scan(entries, need)?,
        };
        for key in keys {
            if !self.keys.contains(&key) {
                self.bytes += key.len() + entries.get(&key).map_or(0, String::len);
                self.keys.insert(key);
            }
        }
        Ok(())
    }

    fn scan(&mut self, entries: &Entries, mut need: Value) -> Result<Vec<String>> {
        let (reverse, limit) = (need.take_or("reverse", || false)?, need.take("limit")?);
        let mut span = Span::from_json(need)?;
        let keys = span.take(entries, reverse, limit);
        match keys.get(limit - 1) {
            Some(last) if reverse => span.from = last.clone(),
            Some(last) => span.to = format!("{}\0", last),
            None => {}
        }
        self.spans.insert(span);
        Ok(keys)
    }

    fn request(&self, entries: &Entries) -> Result<Value> {
        let (mut found, mut absent, mut ranges) = (Vec::new(), Vec::new(), Vec::<Span>::new());
        for key in &self.keys {
            match entries.get(key) {
                Some(text) => found.push(Value::Array(vec![key.to_json(), text.parse()?])),
                None => absent.push(key),
            }
        }
        for span in &self.spans {
            match ranges.last_mut().filter(|last| last.to.is_empty() || span.from <= last.to) {
                Some(last) if !last.to.is_empty() && below(&last.to, &span.to) => last.to = span.to.clone(),
                Some(_) => {}
                None => ranges.push(span.clone()),
            }
        }
        Ok(Value::object([
            ("count", entries.len().to_json()),
            ("entries", Value::Array(found)),
            ("absent", absent.to_json()),
            ("ranges", ranges.to_json()),
        ]))
    }
}

#[derive(Default)]
pub(super) struct Tables(pub(super) BTreeMap<String, Entries>);

impl Tables {
    /// Repeats a call until it has all the entries that it needs.
    pub(super) fn call(&self, run: impl Fn(Value) -> Result<Value>) -> Result<Value> {
        let mut selections = BTreeMap::<String, Selection>::new();
        for _ in 0..=MAX_ROUNDS {
            let mut collections = Vec::new();
            for (name, entries) in self.0.iter().filter(|(_, entries)| !entries.is_empty()) {
                collections.push((name.clone(), selections.entry(name.clone()).or_default().request(entries)?));
            }
            let mut result = run(Value::Object(collections))?;
            let needs = result.take_or("need", Vec::<Value>::new)?;
            if needs.is_empty() {
                return Ok(result);
            }
            for mut need in needs {
                let name: String = need.take("collection")?;
                selections.entry(name.clone()).or_default().add(&self.0[&name], need)?;
            }
            limit(selections.values().map(|each| each.keys.len()).sum(), MAX_READS, "entries read in a turn")?;
            limit(selections.values().map(|each| each.bytes).sum(), MAX_TURN_BYTES, "bytes read in a turn")?;
        }
        Err(Error::refused("too-large", format!("a turn can fetch entries {} times: use get_many", MAX_ROUNDS)))
    }

    /// Applies the writes of a turn, or none of them if a node would refuse them.
    pub(super) fn apply(&mut self, writes: Vec<Vec<Value>>) -> Result<()> {
        limit(writes.len(), MAX_WRITES, "entries written in a turn")?;
        let mut counts: BTreeMap<_, _> = self.0.iter().map(|(name, entries)| (name.clone(), entries.len())).collect();
        let (mut written, mut replaced, mut checked) = (0, 0, Vec::new());
        for write in writes {
            let (name, key) = (String::from_json(write[0].clone())?, String::from_json(write[1].clone())?);
            let text = write.get(2).map_or_else(String::new, Value::to_string);
            let before = self.0.get(&name).and_then(|entries| entries.get(&key)).map_or(0, String::len);
            limit(text.len(), MAX_VALUE, "bytes in a value")?;
            written += key.len() + text.len();
            replaced += before;
            let count = counts.entry(name.clone()).or_default();
            *count = *count + usize::from(!text.is_empty()) - usize::from(before > 0);
            checked.push((name, key, text));
        }
        limit(written, MAX_TURN_BYTES, "bytes written in a turn")?;
        limit(replaced, MAX_TURN_BYTES, "bytes replaced or deleted in a turn")?;
        limit(counts.values().filter(|count| **count > 0).count(), MAX_COLLECTIONS, "collections in an entity")?;
        for (name, key, text) in checked {
            put(self.0.entry(name).or_default(), &key, text);
        }
        Ok(())
    }
}
