"""Certificates as operators make them: with the program openssl, at run time."""

import subprocess
from pathlib import Path

P256 = ("ec", "-pkeyopt", "ec_paramgen_curve:P-256")
RSA = ("rsa:2048",)
# Without it each distribution's own configuration adds extensions.
CONFIGURATION = "[req]\ndistinguished_name=name\n[name]\n"


def openssl(*arguments: str | Path) -> str:
    done = subprocess.run(["openssl", *arguments], stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=100)
    assert done.returncode == 0, done.stderr
    return done.stdout


class Authority:
    """A private CA in a new folder. Its clients trust the file `certificate`."""

    def __init__(self, folder: Path) -> None:
        folder.mkdir(parents=True)
        self.folder = folder
        (folder / "openssl.cnf").write_text(CONFIGURATION)
        self.key, self.certificate = self.make(folder.name, P256, ["basicConstraints=critical,CA:true", "keyUsage=keyCertSign"])

    def make(self, name: str, kind: tuple[str, ...], extensions: list[str], *more: str | Path) -> tuple[Path, Path]:
        """The files of a new key and of its certificate."""
        number = len(list(self.folder.glob("*.key")))
        key, certificate = self.folder / f"{name}-{number}.key", self.folder / f"{name}-{number}.crt"
        openssl(
            *("req", "-config", self.folder / "openssl.cnf", "-x509", "-days", "90", "-subj", f"/O=Shop/CN={name}"),
            *("-nodes", "-newkey", *kind, "-keyout", key, "-out", certificate, *more),
            *(word for extension in extensions for word in ("-addext", extension)),
        )
        return key, certificate

    def issue(self, name: str, kind: tuple[str, ...] = P256) -> Path:
        """One file with a key and a certificate for `CN=name,O=Shop`, good for a client and for a server on loopback."""
        extensions = ["subjectAltName=DNS:localhost,IP:127.0.0.1", "extendedKeyUsage=serverAuth,clientAuth"]
        key, certificate = self.make(name, kind, extensions, "-CA", self.certificate, "-CAkey", self.key)
        both = key.with_suffix(".pem")
        both.touch(0o600)
        both.write_text(key.read_text() + certificate.read_text())
        return both
