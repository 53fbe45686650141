"""The search for secrets in what a broker wrote or said, in the forms in which programs print bytes."""

import base64
import re
from collections.abc import Iterator
from pathlib import Path

from cases.support.certificates import openssl

ESCAPES = {0: "\\0", 9: "\\t", 10: "\\n", 13: "\\r", 34: '\\"', 92: "\\\\"}


def forms(secret: bytes) -> dict[str, bytes]:
    assert len(secret) >= 16, "a shorter one could be found by chance"
    return {
        "as it is": secret,
        "in hex": secret.hex().encode(),
        "in upper-case hex": secret.hex().upper().encode(),
        "as numbers": ", ".join(map(str, secret)).encode(),
        "as numbers in JSON": ",".join(map(str, secret)).encode(),
        "escaped": "".join(ESCAPES.get(b, chr(b) if 32 <= b < 127 else f"\\x{b:02x}") for b in secret).encode(),
        # Within a longer text, such as an Authorization header, it may begin at any of three places.
        **{f"in base64 from byte {n}": base64.b64encode(secret[n:])[:-4] for n in range(3)},
    }


def of_key(file: Path) -> dict[str, bytes]:
    """The private number of a key in PEM, and a line of its text."""
    number = re.search(r"(?:priv|privateExponent):\n((?: .*\n)+)", openssl("pkey", "-in", file, "-noout", "-text"))[1]
    lines = file.read_bytes().split(b"PRIVATE KEY-----")[1].split()
    return {f"the key {file}": bytes.fromhex(number.replace(":", ""))[-24:], f"a line of {file}": lines[len(lines) // 2 - 1]}


def files(folder: Path) -> Iterator[tuple[str, bytes]]:
    """Each file's name and content, without the zeros that a journal is made of beforehand."""
    return ((str(path), path.read_bytes().rstrip(b"\0") + bytes(64)) for path in folder.rglob("*") if path.is_file())


def found(secrets: dict[str, bytes], places: dict[str, bytes]) -> list[str]:
    """A line for each secret in each place that has it."""
    return [
        f"{place} has {name}, {how}, behind {text[max(0, at - 200) : at]!r}"
        for name, secret in secrets.items()
        for how, form in forms(secret).items()
        for place, text in places.items()
        if (at := text.find(form)) >= 0
    ]
