// Conversion between JSON and booleans, numbers, strings, arrays, maps with string keys, Json, and classes that have a
// method `fields(f: Fields): void`.

import { Json, Kind } from "./json";

/** Converts a value to JSON. It aborts for NaN and the infinities. */
export function toJson<T>(value: T): Json {
  if (isBoolean<T>()) {
    return new Json(Kind.Bool, value ? "true" : "false");
  } else if (!isReference<T>()) {
    if (isFloat<T>()) assert(isFinite(value), "JSON cannot hold NaN or an infinity");
    return new Json(Kind.Number, value.toString());
  } else if (isNullable<T>()) {
    return changetype<usize>(value) === 0 ? Json.null() : toJson(changetype<nonnull<T>>(value));
  } else if (isString<T>()) {
    return new Json(Kind.String, changetype<string>(value));
  } else if (isArray<T>()) {
    const json = Json.array();
    for (let i = 0; i < value.length; i++) json.values.push(toJson<valueof<T>>(value[i]));
    return json;
  } else if (isDefined(value.fields)) {
    const json = Json.object();
    value.fields(new Fields(json, null));
    return json;
  } else if (idof<T>() === idof<Json>()) {
    return changetype<Json>(value);
  } else {
    return mapToJson(value);
  }
}

function mapToJson<V>(map: Map<string, V>): Json {
  const json = Json.object();
  json.keys = map.keys();
  json.values = toJson(map.values()).values;
  return json;
}

/** Converts JSON to a value. It aborts if the JSON has another type. */
export function fromJson<T>(json: Json): T {
  const decoder = new Decoder();
  const value = decoder.decode<T>(json);
  if (decoder.failed) throw new Error(decoder.error);
  return value;
}

/** Reads or writes the fields of a class, so that one method describes both directions. */
export class Fields {
  constructor(
    private json: Json,
    private decoder: Decoder | null,
  ) {}

  /** Use it as `this.count = f.field("count", this.count)`. The key may be missing only if the type is nullable. */
  field<T>(key: string, value: T): T {
    const decoder = this.decoder;
    if (decoder === null) {
      this.json.set(key, toJson<T>(value));
      return value;
    }
    if (decoder.failed) return value;
    const read = decoder.decode<T>(this.json.get(key));
    if (decoder.failed) decoder.within(`.${key}`);
    return decoder.failed ? value : read;
  }

  /** Like `field`, but a missing key leaves the value as it is. */
  optional<T>(key: string, value: T): T {
    return this.decoder === null || this.json.has(key) ? this.field<T>(key, value) : value;
  }
}

/** Keeps the first error, since AssemblyScript cannot catch one. The error names keys, but never quotes a value. */
export class Decoder {
  failed: bool = false;
  private want: string = "";
  private path: string = "";

  get error(): string {
    return `want ${this.want} at $${this.path}`;
  }

  within(step: string): void {
    this.path = step.substring(0, 40) + this.path;
  }

  private require(ok: bool, want: string): void {
    if (ok || this.failed) return;
    this.failed = true;
    this.want = want;
  }

  decode<T>(json: Json): T {
    if (isBoolean<T>()) {
      this.require(json.kind === Kind.Bool, "true or false");
      return <T>(json.text === "true");
    } else if (isInteger<T>()) {
      return <T>this.integer(json, 8 * sizeof<T>(), isSigned<T>());
    } else if (isFloat<T>()) {
      const value = <T>parseFloat(json.text);
      this.require(json.kind === Kind.Number && isFinite(value), "a number");
      return value;
    } else if (isNullable<T>()) {
      return changetype<T>(json.kind === Kind.Null ? usize(0) : changetype<usize>(this.decode<nonnull<T>>(json)));
    } else if (isString<T>()) {
      this.require(json.kind === Kind.String, "a string");
      return changetype<T>(json.text);
    } else if (isArray<T>()) {
      this.require(json.kind === Kind.Array, "an array");
      const array = instantiate<T>();
      for (let i = 0; i < json.values.length && !this.failed; i++) {
        array.push(this.decode<valueof<T>>(json.values[i]));
        if (this.failed) this.within(`[${i}]`);
      }
      return array;
    } else if (idof<T>() === idof<Json>()) {
      return changetype<T>(json);
    } else {
      this.require(json.kind === Kind.Object, "an object");
      const value = instantiate<T>();
      if (isDefined(value.fields)) value.fields(new Fields(json, this));
      else this.fill(value, json);
      return value;
    }
  }

  private fill<V>(map: Map<string, V>, json: Json): void {
    for (let i = 0; i < json.keys.length && !this.failed; i++) {
      map.set(json.keys[i], this.decode<V>(json.values[i]));
      if (this.failed) this.within(`.${json.keys[i]}`);
    }
  }

  private integer(json: Json, bits: u64, signed: bool): u64 {
    const text = json.text;
    const negative = text.charCodeAt(0) === 0x2d;
    let most = u64.MAX_VALUE >> (64 - bits + u64(signed));
    if (negative) most = signed ? most + 1 : 0;
    let ok = json.kind === Kind.Number;
    let value: u64 = 0;
    for (let i = i32(negative); i < text.length && ok; i++) {
      const digit = u64(text.charCodeAt(i) - 0x30);
      ok = digit < 10 && digit <= most && value <= (most - digit) / 10;
      value = value * 10 + digit;
    }
    if (!ok) this.require(false, `an integer (${signed ? "i" : "u"}${bits})`);
    return negative ? 0 - value : value;
  }
}
