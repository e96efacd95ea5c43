import { Writer } from "./writer";

/** How deep arrays and objects may nest. */
export const MAX_DEPTH = 128;

export enum Kind {
  Null,
  Bool,
  Number,
  String,
  Array,
  Object,
}

const NO_KEYS: string[] = [];
const NO_VALUES: Json[] = [];

/** Any JSON value. A number keeps its text, so nothing is rounded. */
export class Json {
  /** The keys of an object, in order. Change them only with `set`. */
  keys: string[] = NO_KEYS;
  /** The elements of an array or the values of an object. Change them only with `push` and `set`. */
  values: Json[] = NO_VALUES;

  /** `text` is the content of a string, or how a number, a boolean or null is written. */
  constructor(
    readonly kind: Kind,
    readonly text: string,
  ) {}

  static null(): Json {
    return NULL;
  }

  static array(): Json {
    const json = new Json(Kind.Array, "");
    json.values = [];
    return json;
  }

  static object(): Json {
    const json = new Json(Kind.Object, "");
    json.keys = [];
    json.values = [];
    return json;
  }

  /** Whether this is an object with the key. */
  has(key: string): bool {
    return this.keys.includes(key);
  }

  /** Returns a member of an object, or JSON's null. Of duplicate keys the last one counts. */
  get(key: string): Json {
    const i = this.keys.lastIndexOf(key);
    return i < 0 ? NULL : this.values[i];
  }

  /** Sets a member of an object, and returns the object. */
  set(key: string, value: Json): Json {
    assert(this.kind === Kind.Object, "set needs an object");
    let i = this.keys.lastIndexOf(key);
    if (i < 0) i = this.keys.push(key) - 1;
    this.values[i] = value;
    return this;
  }

  /** Appends to an array, and returns the array. */
  push(value: Json): Json {
    assert(this.kind === Kind.Array, "push needs an array");
    this.values.push(value);
    return this;
  }

  toString(): string {
    const out = new Writer();
    this.write(out);
    return out.toString();
  }

  /** Aborts if the value nests too deep to be read again. */
  write(out: Writer, depth: i32 = MAX_DEPTH): void {
    if (this.kind === Kind.String) {
      out.string(this.text);
    } else if (this.kind < Kind.String) {
      out.ascii(this.text);
    } else {
      assert(depth > 0, "JSON may nest at most 128 levels deep");
      const object = this.kind === Kind.Object;
      out.ascii(object ? "{" : "[");
      for (let i = 0; i < this.values.length; i++) {
        if (i > 0) out.ascii(",");
        if (object) out.string(this.keys[i]).ascii(":");
        this.values[i].write(out, depth - 1);
      }
      out.ascii(object ? "}" : "]");
    }
  }
}

const NULL = new Json(Kind.Null, "null");
