"""Rewrites the feature level of a real backup, so that it stands for the backup of another release."""
import ctypes
import struct


class Hash128(ctypes.Structure):
    _fields_ = [("low", ctypes.c_uint64), ("high", ctypes.c_uint64)]


def xxh128(data: bytes) -> bytes:
    function = ctypes.CDLL("libxxhash.so.0").XXH3_128bits
    function.restype, function.argtypes = Hash128, [ctypes.c_char_p, ctypes.c_size_t]
    return bytes(function(data, len(data)))


def crc32c(data: bytes) -> bytes:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return struct.pack("<I", crc ^ 0xFFFFFFFF)


def with_level(backup: bytes, old: int, new: int) -> bytes:
    """Changes StateMeta.feature_level in a backup that consists of a header and one chunk."""
    start = 32 + struct.unpack_from("<I", backup, 16)[0]
    records, count = backup[start + 32:-24], backup[-24:-16]
    at = 0
    while records[at + 8:at + 8 + struct.unpack_from("<I", records, at)[0]] != b"m":
        at += 8 + sum(struct.unpack_from("<II", records, at))
    end = at + 8 + sum(struct.unpack_from("<II", records, at))
    assert bytes([13 << 3, old]) in records[at:end]
    # Protobuf uses the last occurrence of a field.
    value = records[at + 9:end] + bytes([13 << 3, new])
    records = records[:at] + struct.pack("<II", 1, len(value)) + b"m" + value + records[end:]
    payload = records + count + xxh128(bytes(16) + xxh128(records))
    head = backup[start:start + 16] + struct.pack("<I", len(payload))
    return backup[:start] + head + crc32c(head) + crc32c(payload) + bytes(4) + payload
