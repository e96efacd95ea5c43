use std::fmt::Write;

use super::{Digits, Number, Value, MAX_DEPTH};

/// Appends a value. Panics if it nests too deep to be read again.
pub(crate) fn write_value(out: &mut String, value: &Value) {
    write_nested(out, value, MAX_DEPTH);
}

fn write_nested(out: &mut String, value: &Value, depth: usize) {
    match value {
        Value::Null => out.push_str("null"),
        Value::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
        Value::Number(Number(Digits::Int(n))) => write!(out, "{}", n).unwrap_or_default(),
        Value::Number(Number(Digits::Text(text))) => out.push_str(text),
        Value::String(text) => write_string(out, text),
        _ if depth == 0 => panic!("JSON may nest at most {} levels deep", MAX_DEPTH),
        Value::Array(elements) => {
            out.push('[');
            for (i, element) in elements.iter().enumerate() {
                if i > 0 {
                    out.push(',');
                }
                write_nested(out, element, depth - 1);
            }
            out.push(']');
        }
        Value::Object(members) => {
            out.push('{');
            for (i, (key, member)) in members.iter().enumerate() {
                if i > 0 {
                    out.push(',');
                }
                write_string(out, key);
                out.push(':');
                write_nested(out, member, depth - 1);
            }
            out.push('}');
        }
    }
}

pub(crate) fn write_string(out: &mut String, mut text: &str) {
    out.push('"');
    while let Some(i) = text.bytes().position(|byte| matches!(byte, b'"' | b'\\' | 0..=0x1f)) {
        out.push_str(&text[..i]);
        match text.as_bytes()[i] {
            b'"' => out.push_str("\\\""),
            b'\\' => out.push_str("\\\\"),
            b'\n' => out.push_str("\\n"),
            byte => write!(out, "\\u{:04x}", byte).unwrap_or_default(),
        }
        text = &text[i + 1..];
    }
    out.push_str(text);
    out.push('"');
}
