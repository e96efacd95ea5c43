// XXH64 with seed 0, which assigns entity IDs to shards.

const P1 = 0x9e3779b185ebca87n;
const P2 = 0xc2b2ae3d27d4eb4fn;
const P3 = 0x165667b19e3779f9n;
const P4 = 0x85ebca77c2b2ae63n;
const P5 = 0x27d4eb2f165667c5n;

const wrap = (n: bigint) => BigInt.asUintN(64, n);
const rotate = (n: bigint, bits: bigint) => wrap(n << bits) | (n >> (64n - bits));
const round = (sum: bigint, lane: bigint) => wrap(rotate(wrap(sum + lane * P2), 31n) * P1);

export function xxh64(input: Buffer): bigint {
  let at = 0;
  let hash = P5;
  if (input.length >= 32) {
    let sums: [bigint, bigint, bigint, bigint] = [wrap(P1 + P2), P2, 0n, wrap(-P1)];
    for (; at + 32 <= input.length; at += 32) {
      sums = sums.map((sum, i) => round(sum, input.readBigUInt64LE(at + 8 * i))) as typeof sums;
    }
    hash = wrap(rotate(sums[0], 1n) + rotate(sums[1], 7n) + rotate(sums[2], 12n) + rotate(sums[3], 18n));
    for (const sum of sums) hash = wrap((hash ^ round(0n, sum)) * P1 + P4);
  }
  hash = wrap(hash + BigInt(input.length));
  for (; at + 8 <= input.length; at += 8) {
    hash = wrap(rotate(hash ^ round(0n, input.readBigUInt64LE(at)), 27n) * P1 + P4);
  }
  for (; at + 4 <= input.length; at += 4) {
    hash = wrap(rotate(hash ^ wrap(BigInt(input.readUInt32LE(at)) * P1), 23n) * P2 + P3);
  }
  for (; at < input.length; at++) hash = wrap(rotate(hash ^ wrap(BigInt(input.readUInt8(at)) * P5), 11n) * P1);
  hash = wrap((hash ^ (hash >> 33n)) * P2);
  hash = wrap((hash ^ (hash >> 29n)) * P3);
  return hash ^ (hash >> 32n);
}

/** Hashes the shard key: the ID up to the first separator, or all of it. */
export function shardOf(id: string, shards: number, separator = ""): number {
  const end = separator ? id.indexOf(separator) : -1;
  return Number(xxh64(Buffer.from(end < 0 ? id : id.slice(0, end))) % BigInt(shards));
}
