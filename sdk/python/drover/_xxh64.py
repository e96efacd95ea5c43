"""XXH64 with seed 0, which maps an entity's ID to its shard. The standard library does not have it."""

import struct

_MASK = 2**64 - 1
_P1 = 0x9E3779B185EBCA87
_P2 = 0xC2B2AE3D27D4EB4F
_P3 = 0x165667B19E3779F9
_P4 = 0x85EBCA77C2B2AE63
_P5 = 0x27D4EB2F165667C5


def _rotate(value: int, bits: int) -> int:
    value &= _MASK
    return (value << bits | value >> (64 - bits)) & _MASK


def _round(accumulator: int, lane: int) -> int:
    return _rotate(accumulator + lane * _P2, 31) * _P1 & _MASK


def xxh64(data: bytes) -> int:
    size = len(data)
    h = _P5
    if size >= 32:
        lanes = [_P1 + _P2, _P2, 0, -_P1]
        for stripe in struct.iter_unpack("<4Q", data[: size & ~31]):
            lanes = list(map(_round, lanes, stripe))
        h = sum(map(_rotate, lanes, (1, 7, 12, 18)))
        for lane in lanes:
            h = (h ^ _round(0, lane)) * _P1 + _P4
    h += size
    for (word,) in struct.iter_unpack("<Q", data[size & ~31 : size & ~7]):
        h = _rotate(h ^ _round(0, word), 27) * _P1 + _P4
    if size & 4:
        h = _rotate(h ^ int.from_bytes(data[size & ~7 : size & ~3], "little") * _P1, 23) * _P2 + _P3
    for byte in data[size & ~3 :]:
        h = _rotate(h ^ byte * _P5, 11) * _P1
    h &= _MASK
    h = (h ^ h >> 33) * _P2 & _MASK
    h = (h ^ h >> 29) * _P3 & _MASK
    return h ^ h >> 32
