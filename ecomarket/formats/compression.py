"""Read a compressed body.

Its first bytes tell the compression, because publishers name it in different places, or wrongly:
kombu writes zlib, and calls it application/x-gzip in a header of its own.
"""

import importlib
import io
import re
import zlib

from ecomarket.formats.fields import MalformedEvent, shown

# The first bytes of each compression that a module of the standard library opens like a file
_MODULES = {
    b"\x1f\x8b": "gzip",
    b"BZh": "bz2",
    b"\xfd7zXZ\0": "lzma",
    b"\x28\xb5\x2f\xfd": "compression.zstd",
}
_ZLIB_HEADERS = b"\x78\x01", b"\x78\x5e", b"\x78\x9c", b"\x78\xda"  # RFC 1950, for each level
# Those that may stay unread: a Python may be built without bz2, lzma or zstd.
_NAMES = {
    b"BZh": "bzip2",
    b"\xfd7zXZ\0": "xz",
    b"\x28\xb5\x2f\xfd": "zstd",
    b"\x04\x22\x4d\x18": "lz4",
    b"\xff\x06\0\0sNaPpY": "snappy",
    b"PK\x03\x04": "zip",
}
_MAGIC = re.compile(b"|".join(map(re.escape, [*_MODULES, *_ZLIB_HEADERS, *_NAMES])))
# content_encoding may also hold a character set, such as utf-8.
_COMPRESSED_ENCODING = re.compile(r"\b(?:br|brotli|compress|lz\w+|snappy|zstd)\b")


def decompressed(body: bytes, properties: object, max_bytes: int) -> bytes:
    """Return the body, decompressed if the standard library can do that.

    Stop at `max_bytes`, so that memory cannot run out. Raises MalformedEvent."""
    magic = _magic_of(body)
    try:
        if magic in _MODULES:
            with importlib.import_module(_MODULES[magic]).open(io.BytesIO(body)) as file:
                plain: bytes = file.read(max_bytes + 1)
        elif magic in _ZLIB_HEADERS or "deflate" in _encoding_of(properties):
            # HTTP's deflate begins with a zlib header, but some clients leave it out.
            has_header = len(body) > 1 and body[0] & 15 == 8 and not (body[0] << 8 | body[1]) % 31
            inflater = zlib.decompressobj(zlib.MAX_WBITS if has_header else -zlib.MAX_WBITS)
            plain = inflater.decompress(body, max_bytes + 1)
        else:
            return body
    except ImportError:
        return body
    except Exception:  # Each module has errors of its own.
        raise MalformedEvent("el cuerpo está comprimido, y está cortado o dañado") from None
    if len(plain) > max_bytes:
        raise MalformedEvent(f"el cuerpo, descomprimido, tiene más de {max_bytes} bytes")
    return plain


def refusal(body: bytes, properties: object) -> MalformedEvent | None:
    """Return the error that names the compression of an unreadable body, if it has one."""
    declared = _COMPRESSED_ENCODING.search(_encoding_of(properties))
    name = (
        _NAMES.get(_magic_of(body))
        or (getattr(properties, "headers", None) or {}).get("compression")
        or (declared and declared[0])
    )
    if not name:
        return None
    return MalformedEvent(
        f"el cuerpo está comprimido con {shown(name)}, y no se puede leer:"
        " publícalo con gzip, o sin comprimir"
    )


def _magic_of(body: bytes) -> bytes:
    found = _MAGIC.match(body)
    return found[0] if found else b""


def _encoding_of(properties: object) -> str:
    """Return content_encoding. It may have two parts: Spring writes deflate:UTF-8."""
    return str(getattr(properties, "content_encoding", None) or "").lower()
