//! JSON that never rounds a number, and its conversion to and from Rust types.

mod convert;
mod read;
mod write;

use std::fmt;

pub use convert::{FromJson, ToJson};
pub(crate) use read::Reader;
pub(crate) use write::{write_string, write_value};

/// How deep arrays and objects may nest.
pub const MAX_DEPTH: usize = 128;

/// Any JSON value. `parse` reads one and `to_string` writes it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Value {
    /// `null`
    #[default]
    Null,
    /// `true` or `false`
    Bool(bool),
    /// A number. Convert it with [`FromJson`].
    Number(Number),
    /// A string.
    String(String),
    /// An array.
    Array(Vec<Value>),
    /// The members of an object, in order.
    Object(Vec<(String, Value)>),
}

/// A number of any size and precision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Number(Digits);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Digits {
    Int(i64),
    Text(Box<str>),
}

impl Value {
    /// Makes an object.
    pub fn object<'a>(members: impl IntoIterator<Item = (&'a str, Value)>) -> Self {
        Self::Object(members.into_iter().map(|(key, value)| (key.to_owned(), value)).collect())
    }

    /// Removes a member from an object and converts it. A missing member counts as `null`.
    pub fn take<T: FromJson>(&mut self, key: &str) -> Result<T> {
        T::from_json(self.remove(key)?.unwrap_or_default()).map_err(|error| error.at_key(key))
    }

    /// Like [`Value::take`], with a default for a missing member.
    pub fn take_or<T: FromJson>(&mut self, key: &str, default: impl FnOnce() -> T) -> Result<T> {
        match self.remove(key)? {
            Some(value) => T::from_json(value).map_err(|error| error.at_key(key)),
            None => Ok(default()),
        }
    }

    fn remove(&mut self, key: &str) -> Result<Option<Value>> {
        match self {
            // Of duplicate keys the last one counts, as in Go, JavaScript and Python.
            Self::Object(members) => Ok(members.iter().rposition(|(k, _)| k == key).map(|i| members.remove(i).1)),
            _ => Err(Error::want("an object")),
        }
    }

    fn number(text: &str) -> Self {
        Self::Number(Number(text.parse().map_or_else(|_| Digits::Text(text.into()), Digits::Int)))
    }
}

impl std::str::FromStr for Value {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let mut reader = Reader::new(text);
        let value = reader.value(MAX_DEPTH)?;
        reader.end()?;
        Ok(value)
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = String::new();
        write_value(&mut out, self);
        f.write_str(&out)
    }
}

/// Says where JSON is not what was expected. It names keys, but never quotes a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    path: String,
    want: String,
}

/// The result of reading or converting JSON.
pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    /// Says what was expected, such as "a colour".
    pub fn want(what: impl Into<String>) -> Self {
        Self { path: String::new(), want: what.into() }
    }

    fn at_key(mut self, key: &str) -> Self {
        self.path = format!(".{:.40}{}", key, self.path);
        self
    }

    fn at_index(mut self, index: usize) -> Self {
        self.path = format!("[{}]{}", index, self.path);
        self
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "want {} at ${}", self.want, self.path)
    }
}

impl std::error::Error for Error {}
