import { Json, Kind, MAX_DEPTH } from "./json";

const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const COMMA = 0x2c;
const OPEN_ARRAY = 0x5b;
const CLOSE_ARRAY = 0x5d;
const OPEN_OBJECT = 0x7b;
const CLOSE_OBJECT = 0x7d;

/** Reads JSON. It returns null if the text is invalid or nests deeper than 128 levels. */
export function parse(text: string): Json | null {
  const bytes = String.UTF8.encode(text);
  return parseBytes(changetype<usize>(bytes), bytes.byteLength);
}

export function parseBytes(start: usize, length: i32, depth: i32 = MAX_DEPTH): Json | null {
  const reader = new Reader(start, start + length);
  const json = reader.value(depth);
  return reader.peek() >= 0 || reader.failed ? null : json;
}

/** After an error it is at the end of the text, so every loop stops. */
class Reader {
  failed: bool = false;

  constructor(
    private at: usize,
    private end: usize,
  ) {}

  private fail(): void {
    this.failed = true;
    this.at = this.end;
  }

  private byte(): i32 {
    return this.at < this.end ? i32(load<u8>(this.at)) : -1;
  }

  /** Skips white space and returns the next byte, or -1. */
  peek(): i32 {
    let byte = this.byte();
    while (byte <= 0x20 && (byte === 0x20 || byte === 0x09 || byte === 0x0a || byte === 0x0d)) {
      this.at++;
      byte = this.byte();
    }
    return byte;
  }

  private accept(byte: i32): bool {
    if (this.byte() !== byte) return false;
    this.at++;
    return true;
  }

  private token(byte: i32): bool {
    return this.peek() === byte && this.accept(byte);
  }

  private since(start: usize): string {
    return String.UTF8.decodeUnsafe(start, this.at - start);
  }

  value(depth: i32): Json {
    switch (this.peek()) {
      case OPEN_OBJECT:
        return this.container(Json.object(), CLOSE_OBJECT, depth);
      case OPEN_ARRAY:
        return this.container(Json.array(), CLOSE_ARRAY, depth);
      case QUOTE:
        return new Json(Kind.String, this.string());
      case 0x74:
        return this.word(new Json(Kind.Bool, "true"));
      case 0x66:
        return this.word(new Json(Kind.Bool, "false"));
      case 0x6e:
        return this.word(Json.null());
      default:
        return this.number();
    }
  }

  private container(json: Json, close: i32, depth: i32): Json {
    this.at++;
    if (depth === 0) this.fail();
    if (this.token(close)) return json;
    do {
      if (close === CLOSE_OBJECT) {
        json.keys.push(this.string());
        if (!this.token(0x3a)) this.fail();
      }
      json.values.push(this.value(depth - 1));
    } while (this.token(COMMA));
    if (!this.token(close)) this.fail();
    return json;
  }

  private word(json: Json): Json {
    for (let i = 0; i < json.text.length; i++) {
      if (!this.accept(json.text.charCodeAt(i))) this.fail();
    }
    return json;
  }

  private number(): Json {
    const start = this.at;
    this.accept(0x2d); // -
    if (!this.accept(0x30)) this.digits();
    if (this.accept(0x2e)) this.digits(); // .
    if (this.accept(0x65) || this.accept(0x45)) {
      if (!this.accept(0x2b)) this.accept(0x2d); // the sign of the exponent
      this.digits();
    }
    return new Json(Kind.Number, this.since(start));
  }

  private digits(): void {
    const start = this.at;
    while (u32(this.byte() - 0x30) < 10) this.at++;
    if (this.at === start) this.fail();
  }

  private string(): string {
    if (!this.token(QUOTE)) this.fail();
    let text = this.unescaped();
    if (this.byte() === BACKSLASH) {
      const parts = [text];
      while (this.accept(BACKSLASH)) {
        parts.push(String.fromCharCode(this.escape()));
        parts.push(this.unescaped());
      }
      text = parts.join("");
    }
    if (!this.accept(QUOTE)) this.fail();
    return text;
  }

  private unescaped(): string {
    const start = this.at;
    for (let byte = this.byte(); byte >= 0x20 && byte !== QUOTE && byte !== BACKSLASH; byte = this.byte()) this.at++;
    return this.at === start ? "" : this.since(start);
  }

  /** Reads what follows a backslash, and returns its UTF-16 code unit. */
  private escape(): i32 {
    if (!this.accept(0x75)) return '"\\/\b\f\n\r\t'.charCodeAt(this.oneOf('"\\/bfnrt'));
    let unit = 0;
    for (let i = 0; i < 4; i++) unit = (unit << 4) | (this.oneOf("0123456789abcdef0123456789ABCDEF") & 15);
    return unit;
  }

  /** Reads one of the characters, and returns its index. */
  private oneOf(characters: string): i32 {
    for (let i = 0; i < characters.length; i++) {
      if (this.accept(characters.charCodeAt(i))) return i;
    }
    this.fail();
    return 0;
  }
}
