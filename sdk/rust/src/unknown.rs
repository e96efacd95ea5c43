//! Keeps the stored fields that the code does not declare, so that a rollback does not erase a newer release's data.

use std::collections::{BTreeMap, VecDeque};

use crate::{Error, FromJson, Result, State, ToJson, Value};

/// An entity's stored state, for as long as it may hold more than the code knows.
pub(crate) enum Unknown<'a> {
    None,
    /// It has an older version.
    Upgraded,
    Unchecked(&'a str),
    Within(Value),
}

impl Unknown<'_> {
    /// Applies a turn's change, and reports whether the state is to be stored. After an error, nothing has changed.
    ///
    /// Defaults and upgrades count as a change: the turn may have set such a value, which indexes must see.
    pub(crate) fn follow<S: State>(&mut self, before: &S, after: &S) -> Result<bool> {
        match self {
            Self::None => return Ok(before != after),
            Self::Upgraded => return Ok(true),
            _ => {}
        }
        let known = before.to_json();
        if let Self::Unchecked(text) = *self {
            *self = if known.to_string() == text { Self::None } else { Self::Within(text.parse()?) };
        }
        if let Self::Within(stored) = self {
            if before == after && !lacks(stored, &known) {
                return Ok(false);
            }
            let now = after.to_json();
            let merged = merge(stored, &known, &now);
            if merged != now && S::from_json(merged.clone()).ok() != S::from_json(now).ok() {
                let text = "the change would lose stored fields that this code does not write: run the newer code, \
                    or raise the version and add an upgrade";
                return Err(Error::Failed(text.to_owned()));
            }
            check_kept((stored, &known), (&merged, &after.to_json()))?;
            *stored = merged;
            return Ok(true);
        }
        Ok(before != after)
    }

    /// Returns what to store for the state after the last change.
    pub(crate) fn finish(self, state: &impl State) -> Value {
        match self {
            Self::Within(merged) => merged,
            _ => state.to_json(),
        }
    }
}

/// Returns what to store for a value that follows an entry which the turn has read. It gets the entry's unknown fields
/// if it equals the entry, or is a changed copy of it.
pub(crate) fn keep_fields<V: FromJson + ToJson>(stored: &str, value: &V, is_copy: bool) -> Result<Value> {
    let (stored, now): (Value, _) = (stored.parse()?, value.to_json());
    let known = match V::from_json(stored.clone()) {
        Ok(known) => known.to_json(),
        Err(_) => return Ok(now), // it was read as another type
    };
    let mut unknown = Vec::new();
    only_in(&stored, &known, &mut unknown);
    if !unknown.is_empty() && !is_copy && now != known {
        return Err(Error::Failed(format!(
            "the entry has the field {:?}, which this code does not know: run the newer code, or call update to keep \
            the field or replace to drop it",
            unknown[0]
        )));
    }
    let merged = merge(&stored, &known, &now);
    let reread = |json: &Value| V::from_json(json.clone()).ok().map(|value| value.to_json());
    if merged != now && reread(&merged) != reread(&now) {
        let text = "the change would lose stored fields that this code does not write: run the newer code, \
            or delete the entry first";
        return Err(Error::failed(text));
    }
    check_kept((&stored, &known), (&merged, &now))?;
    Ok(merged)
}

/// The objects that have the same known fields.
#[derive(Default)]
struct Objects<'a> {
    /// An unknown field of each one that has any.
    unknown: Vec<&'a str>,
    /// The number of the others, by their text.
    others: BTreeMap<String, usize>,
}

type Census<'a> = BTreeMap<Vec<&'a str>, Objects<'a>>;

fn count_objects<'a>(stored: &'a Value, known: &'a Value, census: &mut Census<'a>) {
    match (stored, known) {
        (Value::Object(stored), Value::Object(members)) => {
            let members = index(members);
            let objects = census.entry(members.keys().copied().collect()).or_default();
            match stored.iter().find(|(key, _)| !members.contains_key(key.as_str())) {
                Some((key, _)) => objects.unknown.push(key),
                None => *objects.others.entry(known.to_string()).or_default() += 1,
            }
            for (key, member) in stored {
                members.get(key.as_str()).into_iter().for_each(|known| count_objects(member, known, census));
            }
        }
        (Value::Array(stored), Value::Array(known)) if stored.len() == known.len() => {
            stored.iter().zip(known).for_each(|(stored, known)| count_objects(stored, known, census));
        }
        _ => {}
    }
}

/// Fails a change that leaves fewer objects of a form with unknown fields, and a new one without any: it may have moved
/// one. Each argument is a stored value, and how the code reads it.
fn check_kept(before: (&Value, &Value), after: (&Value, &Value)) -> Result<()> {
    if before.0 == before.1 {
        return Ok(());
    }
    let (mut was, mut is) = (Census::new(), Census::new());
    count_objects(before.0, before.1, &mut was);
    count_objects(after.0, after.1, &mut is);
    for (was, is) in was.iter().filter_map(|(fields, was)| Some((was, is.get(fields)?))) {
        if is.unknown.len() < was.unknown.len() && is.others.iter().any(|(text, n)| Some(n) > was.others.get(text)) {
            return Err(Error::Failed(format!(
                "the change would lose the stored field {:?}, which this code does not know: run the newer code, or \
                raise the version and add an upgrade",
                was.unknown[0]
            )));
        }
    }
    Ok(())
}

/// Returns the names of the fields that only the stored state has, and of those that only the code has.
pub(crate) fn compare_fields(stored: Option<&str>, known: &Value) -> Result<Value> {
    let stored: Value = stored.unwrap_or("null").parse()?;
    let (mut unknown, mut missing) = (Vec::new(), Vec::new());
    only_in(&stored, known, &mut unknown);
    only_in(known, &stored, &mut missing);
    Ok(Value::object([("unknown", unknown.to_json()), ("missing", missing.to_json())]))
}

fn only_in<'a>(value: &'a Value, other: &Value, names: &mut Vec<&'a str>) {
    match (value, other) {
        (Value::Object(members), Value::Object(other)) => {
            let other = index(other);
            for (key, member) in members {
                match other.get(key.as_str()) {
                    Some(other) => only_in(member, other, names),
                    None if names.contains(&key.as_str()) => {}
                    None => names.push(key),
                }
            }
        }
        (Value::Array(elements), Value::Array(other)) if elements.len() == other.len() => {
            elements.iter().zip(other).for_each(|(element, other)| only_in(element, other, names));
        }
        _ => {}
    }
}

/// Reports whether `known` has a member of an object, at any depth, that `stored` lacks.
fn lacks(stored: &Value, known: &Value) -> bool {
    match (stored, known) {
        (Value::Object(stored), Value::Object(known)) => {
            let stored = index(stored);
            known.iter().any(|(key, known)| stored.get(key.as_str()).map_or(true, |stored| lacks(stored, known)))
        }
        (Value::Array(stored), Value::Array(known)) if stored.len() == known.len() => {
            stored.iter().zip(known).any(|(stored, known)| lacks(stored, known))
        }
        _ => false,
    }
}

/// Returns `now` with the members that `stored` has and `known`, which is how the code has read it, lacks.
fn merge(stored: &Value, known: &Value, now: &Value) -> Value {
    match (stored, known, now) {
        _ if stored == known => now.clone(),
        (Value::Object(stored), Value::Object(known), Value::Object(now)) => merge_objects(stored, known, now),
        (Value::Array(stored), Value::Array(known), Value::Array(now)) if stored.len() == known.len() => {
            merge_arrays(stored, known, now)
        }
        (Value::Array(_), _, _) if known == now => stored.clone(),
        _ => now.clone(),
    }
}

type Members = [(String, Value)];

fn index(members: &Members) -> BTreeMap<&str, &Value> {
    members.iter().map(|(key, value)| (key.as_str(), value)).collect()
}

fn merge_objects(stored: &Members, known: &Members, now: &Members) -> Value {
    let (mut stored, known) = (index(stored), index(known));
    let mut merged = Vec::with_capacity(now.len());
    for (key, now) in now {
        let before = stored.remove(key.as_str()).zip(known.get(key.as_str()));
        merged.push((key.clone(), before.map_or_else(|| now.clone(), |(stored, known)| merge(stored, known, now))));
    }
    let unknown = stored.into_iter().filter(|(key, _)| !known.contains_key(key));
    merged.extend(unknown.map(|(key, value)| (key.to_owned(), value.clone())));
    Value::Object(merged)
}

/// An element keeps its fields if it is unchanged, or changed in place in an array of the same length.
fn merge_arrays(stored: &[Value], known: &[Value], now: &[Value]) -> Value {
    let mut sources: Vec<_> =
        (0..now.len()).map(|i| (now.len() == known.len() && now[i] == known[i]).then_some(i)).collect();
    let mut free: Vec<_> = (0..known.len()).map(|i| sources.get(i) != Some(&Some(i))).collect();
    let mut by_text = BTreeMap::<_, VecDeque<_>>::new();
    for (i, element) in known.iter().enumerate().filter(|(i, _)| free[*i]) {
        by_text.entry(element.to_string()).or_default().push_back(i);
    }
    for (source, element) in sources.iter_mut().zip(now).filter(|(source, _)| source.is_none()) {
        *source = by_text.get_mut(&element.to_string()).and_then(VecDeque::pop_front);
        if let Some(i) = *source {
            free[i] = false;
        }
    }
    let merged = now.iter().enumerate().map(|(i, element)| {
        let source = sources[i].or_else(|| (now.len() == known.len() && free[i]).then_some(i));
        source.map_or_else(|| element.clone(), |i| merge(&stored[i], &known[i], element))
    });
    Value::Array(merged.collect())
}
