use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::{Digits, Error, Number, Result, Value};

/// A type that can be read from JSON. [`record!`](crate::record) implements it for structs and enums.
pub trait FromJson: Sized {
    /// Converts the value, or says what was expected.
    fn from_json(value: Value) -> Result<Self>;
}

/// A type that can be written as JSON. [`record!`](crate::record) implements it for structs and enums.
pub trait ToJson {
    /// Converts the value.
    fn to_json(&self) -> Value;
}

/// Declares structs, or enums without data, that convert to and from JSON.
///
/// A struct is an object with its field names as keys. Unknown keys are skipped. A field may be missing if it is an
/// `Option` or has a default. An enum is one of the given strings.
///
/// ```
/// drover_service::record! {
///     pub struct Line {
///         pub item: String,
///         pub count: u32 = 1,
///     }
/// }
/// drover_service::record! {
///     pub enum Status { Open = "open", Paid = "paid" }
/// }
/// ```
#[macro_export]
macro_rules! record {
    (@take $value:ident, $key:expr) => { $value.take($key)? };
    (@take $value:ident, $key:expr, $default:expr) => { $value.take_or($key, || $default)? };
    (@key $field:ident) => { stringify!($field).trim_start_matches("r#") };
    ($(
        $(#[$meta:meta])* $vis:vis struct $name:ident {
            $($(#[$field_meta:meta])* $field_vis:vis $field:ident: $type:ty $(= $default:expr)?),+ $(,)?
        }
    )+) => {$(
        $(#[$meta])* $vis struct $name { $($(#[$field_meta])* $field_vis $field: $type),+ }

        impl $crate::FromJson for $name {
            fn from_json(mut value: $crate::Value) -> $crate::json::Result<Self> {
                Ok(Self { $($field: $crate::record!(@take value, $crate::record!(@key $field) $(, $default)?)),+ })
            }
        }

        impl $crate::ToJson for $name {
            fn to_json(&self) -> $crate::Value {
                $crate::Value::object([$(($crate::record!(@key $field), $crate::ToJson::to_json(&self.$field))),+])
            }
        }
    )+};
    ($(
        $(#[$meta:meta])* $vis:vis enum $name:ident {
            $($(#[$variant_meta:meta])* $variant:ident = $text:literal),+ $(,)?
        }
    )+) => {$(
        $(#[$meta])* $vis enum $name { $($(#[$variant_meta])* $variant),+ }

        impl $crate::FromJson for $name {
            fn from_json(value: $crate::Value) -> $crate::json::Result<Self> {
                match value {
                    $($crate::Value::String(text) if text == $text => Ok(Self::$variant),)+
                    _ => Err($crate::json::Error::want(format!("one of {}", [$($text),+].join(", ")))),
                }
            }
        }

        impl $crate::ToJson for $name {
            fn to_json(&self) -> $crate::Value {
                $crate::ToJson::to_json(match self { $(Self::$variant => $text),+ })
            }
        }
    )+};
}

impl FromJson for Value {
    fn from_json(value: Value) -> Result<Self> {
        Ok(value)
    }
}

impl ToJson for Value {
    fn to_json(&self) -> Value {
        self.clone()
    }
}

/// Accepts any value, for a message that carries nothing.
impl FromJson for () {
    fn from_json(_: Value) -> Result<Self> {
        Ok(())
    }
}

impl ToJson for () {
    fn to_json(&self) -> Value {
        Value::Null
    }
}

impl FromJson for bool {
    fn from_json(value: Value) -> Result<Self> {
        match value {
            Value::Bool(value) => Ok(value),
            _ => Err(Error::want("true or false")),
        }
    }
}

impl ToJson for bool {
    fn to_json(&self) -> Value {
        Value::Bool(*self)
    }
}

macro_rules! integers {
    ($($type:ty)+) => {$(
        impl FromJson for $type {
            fn from_json(value: Value) -> Result<Self> {
                let n = match value {
                    Value::Number(Number(Digits::Int(n))) => Self::try_from(n).ok(),
                    Value::Number(Number(Digits::Text(text))) => text.parse().ok(),
                    _ => None,
                };
                n.ok_or_else(|| Error::want(concat!("an integer (", stringify!($type), ")")))
            }
        }

        impl ToJson for $type {
            fn to_json(&self) -> Value {
                match i64::try_from(*self).ok() {
                    Some(n) => Value::Number(Number(Digits::Int(n))),
                    None => Value::number(&self.to_string()),
                }
            }
        }
    )+};
}

integers!(i8 i16 i32 i64 i128 isize u8 u16 u32 u64 u128 usize);

macro_rules! floats {
    ($($type:ty)+) => {$(
        impl FromJson for $type {
            fn from_json(value: Value) -> Result<Self> {
                let n = match value {
                    Value::Number(Number(Digits::Int(n))) => Some(n as Self),
                    Value::Number(Number(Digits::Text(text))) => text.parse().ok(),
                    _ => None,
                };
                n.filter(|n| n.is_finite()).ok_or_else(|| Error::want(concat!("a number (", stringify!($type), ")")))
            }
        }

        /// Panics for NaN and the infinities.
        impl ToJson for $type {
            fn to_json(&self) -> Value {
                assert!(self.is_finite(), "JSON cannot hold NaN or an infinity");
                Value::number(&format!("{:?}", self))
            }
        }
    )+};
}

floats!(f32 f64);

impl FromJson for String {
    fn from_json(value: Value) -> Result<Self> {
        match value {
            Value::String(text) => Ok(text),
            _ => Err(Error::want("a string")),
        }
    }
}

impl ToJson for String {
    fn to_json(&self) -> Value {
        Value::String(self.clone())
    }
}

impl ToJson for str {
    fn to_json(&self) -> Value {
        Value::String(self.to_owned())
    }
}

impl<T: ToJson + ?Sized> ToJson for &T {
    fn to_json(&self) -> Value {
        T::to_json(self)
    }
}

impl<T: FromJson> FromJson for Box<T> {
    fn from_json(value: Value) -> Result<Self> {
        T::from_json(value).map(Self::new)
    }
}

impl<T: ToJson + ?Sized> ToJson for Box<T> {
    fn to_json(&self) -> Value {
        T::to_json(self)
    }
}

impl<T: FromJson> FromJson for Option<T> {
    fn from_json(value: Value) -> Result<Self> {
        match value {
            Value::Null => Ok(None),
            _ => T::from_json(value).map(Some),
        }
    }
}

impl<T: ToJson> ToJson for Option<T> {
    fn to_json(&self) -> Value {
        self.as_ref().map_or(Value::Null, T::to_json)
    }
}

macro_rules! sequences {
    ($($type:ident $($bound:ident)?),+) => {$(
        impl<T: FromJson $(+ $bound)?> FromJson for $type<T> {
            fn from_json(value: Value) -> Result<Self> {
                let convert = |(i, element)| T::from_json(element).map_err(|error| error.at_index(i));
                match value {
                    Value::Array(elements) => elements.into_iter().enumerate().map(convert).collect(),
                    _ => Err(Error::want("an array")),
                }
            }
        }

        impl<T: ToJson> ToJson for $type<T> {
            fn to_json(&self) -> Value {
                Value::Array(self.iter().map(T::to_json).collect())
            }
        }
    )+};
}

sequences!(Vec, VecDeque, BTreeSet Ord);

impl<T: FromJson> FromJson for BTreeMap<String, T> {
    fn from_json(value: Value) -> Result<Self> {
        let convert = |(key, member): (String, Value)| match T::from_json(member) {
            Ok(member) => Ok((key, member)),
            Err(error) => Err(error.at_key(&key)),
        };
        match value {
            Value::Object(members) => members.into_iter().map(convert).collect(),
            _ => Err(Error::want("an object")),
        }
    }
}

impl<T: ToJson> ToJson for BTreeMap<String, T> {
    fn to_json(&self) -> Value {
        Value::object(self.iter().map(|(key, member)| (key.as_str(), member.to_json())))
    }
}
