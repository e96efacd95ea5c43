use std::borrow::Cow;

use super::{Error, Result, Value};

/// Reads JSON from front to back.
pub(crate) struct Reader<'a> {
    text: &'a str,
    at: usize,
}

fn invalid() -> Error {
    Error::want("valid JSON")
}

impl<'a> Reader<'a> {
    pub(crate) fn new(text: &'a str) -> Self {
        Self { text, at: 0 }
    }

    fn byte(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    /// Skips white space and returns the next byte.
    fn peek(&mut self) -> Option<u8> {
        while let Some(b' ' | b'\t' | b'\r' | b'\n') = self.byte() {
            self.at += 1;
        }
        self.byte()
    }

    fn accept(&mut self, byte: u8) -> bool {
        let found = self.byte() == Some(byte);
        self.at += usize::from(found);
        found
    }

    fn token(&mut self, byte: u8) -> bool {
        self.peek();
        self.accept(byte)
    }

    fn expect(&mut self, byte: u8) -> Result<()> {
        self.token(byte).then_some(()).ok_or_else(invalid)
    }

    pub(crate) fn end(&mut self) -> Result<()> {
        self.peek().is_none().then_some(()).ok_or_else(invalid)
    }

    fn sequence(&mut self, open: u8, close: u8, mut item: impl FnMut(&mut Self) -> Result<()>) -> Result<()> {
        self.expect(open)?;
        if self.token(close) {
            return Ok(());
        }
        loop {
            item(self)?;
            if !self.token(b',') {
                return self.expect(close);
            }
        }
    }

    /// Calls `member` with each key. It must read the value.
    pub(crate) fn object(&mut self, mut member: impl FnMut(&mut Self, Cow<'a, str>) -> Result<()>) -> Result<()> {
        self.sequence(b'{', b'}', |reader| {
            let key = reader.string()?;
            reader.expect(b':')?;
            member(reader, key)
        })
    }

    pub(crate) fn array<T>(&mut self, mut element: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut elements = Vec::new();
        self.sequence(b'[', b']', |reader| element(reader).map(|value| elements.push(value)))?;
        Ok(elements)
    }

    /// Reads an array of a string and a value, which stays text.
    pub(crate) fn pair(&mut self) -> Result<(Cow<'a, str>, &'a str)> {
        self.expect(b'[')?;
        let key = self.string()?;
        self.expect(b',')?;
        let value = self.skip()?;
        self.expect(b']').map(|()| (key, value))
    }

    /// Reads a value that nests at most `depth` deep.
    pub(crate) fn value(&mut self, depth: usize) -> Result<Value> {
        match self.peek() {
            Some(b'{' | b'[') if depth == 0 => Err(Error::want("at most 128 levels of nesting")),
            Some(b'{') => {
                let mut members = Vec::new();
                self.object(|reader, key| reader.value(depth - 1).map(|v| members.push((key.into_owned(), v))))?;
                Ok(Value::Object(members))
            }
            Some(b'[') => self.array(|reader| reader.value(depth - 1)).map(Value::Array),
            Some(b'"') => Ok(Value::String(self.string()?.into_owned())),
            Some(b't') => self.word("true", Value::Bool(true)),
            Some(b'f') => self.word("false", Value::Bool(false)),
            Some(b'n') => self.word("null", Value::Null),
            _ => self.number().map(Value::number),
        }
    }

    /// Returns the text of a value of any depth, without checking it.
    pub(crate) fn skip(&mut self) -> Result<&'a str> {
        self.peek();
        let (start, mut depth, mut quoted) = (self.at, 0_usize, false);
        while let Some(byte) = self.byte() {
            match byte {
                b'"' => quoted = !quoted,
                b'\\' => self.at += 1,
                _ if quoted => {}
                b',' | b'}' | b']' if depth == 0 => return Ok(&self.text[start..self.at]),
                b'{' | b'[' => depth += 1,
                b'}' | b']' => depth -= 1,
                _ => {}
            }
            self.at += 1;
        }
        Err(invalid())
    }

    pub(crate) fn integer<T: std::str::FromStr>(&mut self) -> Result<T> {
        self.peek();
        self.number()?.parse().map_err(|_| Error::want("an integer"))
    }

    fn word(&mut self, word: &str, value: Value) -> Result<Value> {
        if !self.text[self.at..].starts_with(word) {
            return Err(invalid());
        }
        self.at += word.len();
        Ok(value)
    }

    fn number(&mut self) -> Result<&'a str> {
        let start = self.at;
        self.accept(b'-');
        if !self.accept(b'0') {
            self.digits()?;
        }
        if self.accept(b'.') {
            self.digits()?;
        }
        if self.accept(b'e') || self.accept(b'E') {
            let _ = self.accept(b'+') || self.accept(b'-');
            self.digits()?;
        }
        Ok(&self.text[start..self.at])
    }

    fn digits(&mut self) -> Result<()> {
        let start = self.at;
        while let Some(b'0'..=b'9') = self.byte() {
            self.at += 1;
        }
        (self.at > start).then_some(()).ok_or_else(invalid)
    }

    pub(crate) fn string(&mut self) -> Result<Cow<'a, str>> {
        self.expect(b'"')?;
        let mut out = Cow::Borrowed(self.unescaped());
        while self.accept(b'\\') {
            let out = out.to_mut();
            out.push(self.escape()?);
            out.push_str(self.unescaped());
        }
        self.accept(b'"').then_some(out).ok_or_else(invalid)
    }

    fn unescaped(&mut self) -> &'a str {
        let rest = &self.text[self.at..];
        let len = rest.bytes().position(|byte| matches!(byte, b'"' | b'\\' | 0..=0x1f)).unwrap_or(rest.len());
        self.at += len;
        &rest[..len]
    }

    fn escape(&mut self) -> Result<char> {
        let byte = self.byte().ok_or_else(invalid)?;
        self.at += 1;
        Ok(match byte {
            b'"' | b'\\' | b'/' => char::from(byte),
            b'b' => '\x08',
            b'f' => '\x0c',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            b'u' => self.code_point()?,
            _ => return Err(invalid()),
        })
    }

    /// Reads what follows `\u`. A lone surrogate becomes U+FFFD.
    fn code_point(&mut self) -> Result<char> {
        let mut code = self.hex()?;
        if (0xd800..0xdc00).contains(&code) {
            let after = self.at;
            match (self.accept(b'\\') && self.accept(b'u')).then(|| self.hex()) {
                Some(Ok(low @ 0xdc00..=0xdfff)) => code = 0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00),
                _ => self.at = after,
            }
        }
        Ok(char::from_u32(code).unwrap_or(char::REPLACEMENT_CHARACTER))
    }

    fn hex(&mut self) -> Result<u32> {
        let digits = self.text.get(self.at..self.at + 4).ok_or_else(invalid)?;
        self.at += 4;
        digits.chars().try_fold(0, |code, digit| Some(code << 4 | digit.to_digit(16)?)).ok_or_else(invalid)
    }
}
