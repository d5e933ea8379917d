/** Encodes Jute, ZooKeeper's wire format: big-endian integers and length-prefixed strings. */
export class JuteWriter {
  private buffer = Buffer.allocUnsafe(256);
  private length = 0;

  int(value: number): this {
    this.length = this.reserve(4).writeInt32BE(value, this.length);
    return this;
  }

  long(value: bigint): this {
    this.length = this.reserve(8).writeBigInt64BE(value, this.length);
    return this;
  }

  bool(value: boolean): this {
    this.length = this.reserve(1).writeUInt8(value ? 1 : 0, this.length);
    return this;
  }

  bytes(value: Uint8Array): this {
    this.int(value.length).reserve(value.length).set(value, this.length);
    this.length += value.length;
    return this;
  }

  text(value: string): this {
    const bytes = Buffer.byteLength(value);
    this.int(bytes).reserve(bytes).write(value, this.length);
    this.length += bytes;
    return this;
  }

  /** Returns the message with its length prefix. */
  frame(): Buffer {
    const frame = Buffer.allocUnsafe(4 + this.length);
    frame.writeInt32BE(this.length, 0);
    this.buffer.copy(frame, 4, 0, this.length);
    return frame;
  }

  /** Grows the buffer to fit this many more bytes. */
  private reserve(bytes: number): Buffer {
    const needed = this.length + bytes;
    if (needed > this.buffer.length) {
      const larger = Buffer.allocUnsafe(Math.max(needed, 2 * this.buffer.length));
      this.buffer.copy(larger, 0, 0, this.length);
      this.buffer = larger;
    }
    return this.buffer;
  }
}

/** Decodes Jute. Throws a RangeError if the message is truncated. */
export class JuteReader {
  private at = 0;

  constructor(private readonly buffer: Buffer) {}

  int(): number {
    this.at += 4;
    return this.buffer.readInt32BE(this.at - 4);
  }

  long(): bigint {
    this.at += 8;
    return this.buffer.readBigInt64BE(this.at - 8);
  }

  bool(): boolean {
    this.at += 1;
    return this.buffer.readUInt8(this.at - 1) !== 0;
  }

  /** A null buffer is returned as empty. */
  bytes(): Buffer {
    const length = Math.max(0, this.int());
    this.at += length;
    if (this.at > this.buffer.length) throw new RangeError('the message is truncated');
    return this.buffer.subarray(this.at - length, this.at);
  }

  text(): string {
    return this.bytes().toString();
  }

  list<T>(one: () => T): T[] {
    const length = Math.max(0, this.int());
    // checked before allocating: each item takes at least four bytes
    if (this.at + 4 * length > this.buffer.length) throw new RangeError('the message is truncated');
    return Array.from({ length }, one);
  }
}
