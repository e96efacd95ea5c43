//! The operations on collections of sdk/conformance/README.md.

use drover_service::{record, Collection, Error, Range, Result, ToJson, Turn, Value};

pub const ITEMS: Collection<Value> = Collection::new("items");
const OTHERS: Collection<Value> = Collection::new("others");
pub const CARDS: Collection<Card> = Collection::new("cards");
const DECKS: Collection<Vec<Card>> = Collection::new("decks");

record! {
    pub struct Card {
        n: i64,
    }

    pub struct Operation {
        op: String,
        other: bool = false,
        key: String = String::new(),
        keys: Vec<String> = Vec::new(),
        value: Value,
        prefix: String = String::new(),
        from: String = String::new(),
        after: String = String::new(),
        before: String = String::new(),
        reverse: bool = false,
        limit: usize = 0,
    }
}

pub fn upgrade_card(card: Value) -> Result<Value> {
    let mut fields = card.clone();
    Ok(match (fields.take_or::<Option<i64>>("old", || None)?, fields.take_or("n", || 0i64)?) {
        (Some(n), _) => Card { n }.to_json(),
        (None, n) if n < 0 => Card { n: n - 1 }.to_json(),
        _ => match card {
            Value::Object(members) => Value::Object(members.into_iter().rev().collect()),
            other => other,
        },
    })
}

impl Operation {
    fn collection(&self) -> Collection<Value> {
        if self.other {
            OTHERS
        } else {
            ITEMS
        }
    }

    pub fn read(&self, turn: &Turn) -> Result<Value> {
        let Self { prefix, from, after, before, .. } = self;
        let range = Range { prefix, from, after, before, reverse: self.reverse, limit: self.limit };
        match &*self.op {
            "get" => Ok(Value::Array(self.collection().get(turn, &self.key)?.into_iter().collect())),
            "many" => Ok(self.collection().get_many(turn, &self.keys)?.to_json()),
            "count" => Ok(self.collection().count(turn)?.to_json()),
            "range" => Ok(self.collection().range(turn, range)?.to_json()),
            "refuse" => Err(Error::refused("no", "refused")),
            _ => Err(Error::failed("boom")), // also for a write in a read, which does not compile
        }
    }

    pub fn run(&self, turn: &mut Turn) -> Result<Value> {
        match &*self.op {
            "set" => self.collection().set(turn, &self.key, &self.value)?,
            "delete" => self.collection().delete(turn, &self.key),
            "bump" => {
                let n = CARDS.get(turn, &self.key)?.map_or(0, |card| card.n);
                CARDS.update(turn, &self.key, &Card { n: n + 1 })?;
            }
            "rebuild" => {
                CARDS.get(turn, &self.key)?;
                CARDS.set(turn, &self.key, &Card { n: 0 })?;
            }
            "deal" => {
                let deck = DECKS.get(turn, &self.key)?.unwrap_or_default();
                let rest = deck.iter().skip(1).map(|card| Card { n: card.n + 1 }).collect();
                DECKS.update(turn, &self.key, &rest)?;
            }
            "renew" => {
                CARDS.get(turn, &self.key)?;
                CARDS.replace(turn, &self.key, &Card { n: 0 })?;
            }
            "destroy" => turn.delete(),
            "keep" => return Err(Error::refused_and_kept("no", "refused")),
            _ => return self.read(turn),
        }
        Ok(Value::Null)
    }
}
