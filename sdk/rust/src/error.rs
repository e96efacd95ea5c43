use std::fmt;

use crate::json::{self, FromJson, ToJson, Value};

crate::record! {
    /// A final, negative reply.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Refusal {
        /// What callers branch on: 1 to 200 bytes.
        pub code: String,
        /// An explanation for people.
        pub text: String = String::new(),
    }
}

/// The outcome of a turn without a reply. `?` converts any standard error to [`Error::Failed`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// The caller gets 422 with the code, also when it repeats its key. The turn's changes are undone.
    Refused(Refusal),
    /// The same, but the turn's changes are kept.
    RefusedAndKept(Refusal),
    /// The message is not understood. The caller gets 400, and nothing is kept.
    Bad(String),
    /// The caller gets 422 without a code. Nothing is kept, and the same key runs again.
    Failed(String),
}

/// The result of a handler.
pub type Result<T> = std::result::Result<T, Error>;

/// The answer to a send or an effect.
pub type Answer<T> = std::result::Result<T, Refusal>;

impl Error {
    /// Returns [`Error::Refused`].
    pub fn refused(code: impl Into<String>, text: impl Into<String>) -> Self {
        Self::Refused(Refusal { code: code.into(), text: text.into() })
    }

    /// Returns [`Error::RefusedAndKept`].
    pub fn refused_and_kept(code: impl Into<String>, text: impl Into<String>) -> Self {
        Self::RefusedAndKept(Refusal { code: code.into(), text: text.into() })
    }

    /// Returns [`Error::Bad`].
    pub fn bad(text: impl Into<String>) -> Self {
        Self::Bad(text.into())
    }

    /// Returns [`Error::Failed`].
    pub fn failed(text: impl Into<String>) -> Self {
        Self::Failed(text.into())
    }
}

impl<E: std::error::Error> From<E> for Error {
    fn from(error: E) -> Self {
        Self::Failed(error.to_string())
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Refused(refusal) | Self::RefusedAndKept(refusal) => write!(f, "{}: {}", refusal.code, refusal.text),
            Self::Bad(text) | Self::Failed(text) => f.write_str(text),
        }
    }
}

impl<T: FromJson> FromJson for Answer<T> {
    fn from_json(mut value: Value) -> json::Result<Self> {
        match value.take("refused")? {
            Some(refusal) => Ok(Err(refusal)),
            None => Ok(Ok(value.take("value")?)),
        }
    }
}

impl<T: ToJson> ToJson for Answer<T> {
    fn to_json(&self) -> Value {
        match self {
            Ok(value) => Value::object([("value", value.to_json())]),
            Err(refusal) => Value::object([("refused", refusal.to_json())]),
        }
    }
}
