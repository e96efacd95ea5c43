const HEX = "0123456789abcdef";

/** A buffer of JSON text in UTF-8. */
export class Writer {
  start: usize = heap.alloc(256);
  length: i32 = 0;
  private capacity: i32 = 256;

  private reserve(bytes: i32): void {
    if (this.length + bytes <= this.capacity) return;
    this.capacity = max(2 * this.capacity, this.length + bytes);
    this.start = heap.realloc(this.start, this.capacity);
  }

  private byte(byte: i32): void {
    if (this.length === this.capacity) this.reserve(1);
    store<u8>(this.start + this.length++, byte);
  }

  /** Appends text that needs neither quotes nor escapes. */
  ascii(text: string): Writer {
    for (let i = 0; i < text.length; i++) this.byte(text.charCodeAt(i));
    return this;
  }

  append(other: Writer): void {
    this.reserve(other.length);
    memory.copy(this.start + this.length, other.start, other.length);
    this.length += other.length;
  }

  /** Appends a JSON string. Surrogates are written as escapes, which keeps a lone one valid UTF-8. */
  string(text: string): Writer {
    this.byte(0x22);
    for (let i = 0; i < text.length; i++) {
      const unit = text.charCodeAt(i);
      if (unit < 0x20 || (unit & 0xf800) === 0xd800) {
        this.ascii("\\u");
        for (let shift = 12; shift >= 0; shift -= 4) this.byte(HEX.charCodeAt((unit >> shift) & 15));
      } else if (unit < 0x80) {
        if (unit === 0x22 || unit === 0x5c) this.byte(0x5c);
        this.byte(unit);
      } else {
        if (unit >= 0x800) this.byte(0xe0 | (unit >> 12));
        this.byte(unit < 0x800 ? 0xc0 | (unit >> 6) : 0x80 | ((unit >> 6) & 0x3f));
        this.byte(0x80 | (unit & 0x3f));
      }
    }
    this.byte(0x22);
    return this;
  }

  equals(other: Writer): bool {
    return this.length === other.length && memory.compare(this.start, other.start, this.length) === 0;
  }

  toString(): string {
    return String.UTF8.decodeUnsafe(this.start, this.length);
  }
}
