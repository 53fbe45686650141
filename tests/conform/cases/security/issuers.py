"""Identity providers on loopback, `oauth2-mock-server` and Keycloak, and brokers that take their tokens.

Each has the client `billing` for programs, the client `console`, and the person `carol`. None of them is a user of the brokers.
"""

import contextlib
import json
import os
import secrets
import ssl
import subprocess
import tempfile
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from joserfc import jwt
from joserfc.jwk import RSAKey

from cases.support.broker import wait_for
from cases.support.certificates import Authority
from cases.support.context import Context
from cases.support.ports import free_port
from cases.support.secured import Secured, secured

AUDIENCE = "lipno"
CLIENT = "billing"
PERSON = "carol"
SHORT_SECONDS = 10


def request(url: str, ca: Path | None, token: str = "", body: object = None, method: str | None = None) -> tuple[int, Any]:
    """Status and JSON of the answer. A `body` that is text is sent as a form."""
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    if isinstance(body, dict):
        headers["Content-Type"] = "application/json"
        body = json.dumps(body)

    asked = urllib.request.Request(url, body.encode() if isinstance(body, str) else None, headers, method=method)
    try:
        with urllib.request.urlopen(asked, timeout=60, context=ssl.create_default_context(cafile=ca)) as answer:
            return answer.status, json.loads(answer.read() or "null")
    except urllib.error.HTTPError as refusal:
        return refusal.code, json.loads(refusal.read() or "null")


class Issuer:
    url: str
    token_url: str
    # The user that the brokers take `CLIENT` for.
    principal: str
    ca: Path | None = None

    def __init__(self) -> None:
        self.secrets = {client: secrets.token_hex(16) for client in (CLIENT, "console")}

    def settings(self) -> list[str]:
        return [
            f"sasl.oauthbearer.expected.issuer={self.url}",
            f"sasl.oauthbearer.expected.audience={AUDIENCE}",
            *([f"sasl.oauthbearer.ca.location={self.ca}"] if self.ca else []),
        ]

    def console_settings(self) -> list[str]:
        return ["console.oidc.client.id=console", f"console.oidc.client.secret={self.secrets['console']}"]

    def grant(self, url: str, **form: str) -> str:
        status, answer = request(url, self.ca, body=urllib.parse.urlencode(form))
        assert status == 200, answer
        return str(answer["access_token"])

    def token(self) -> str:
        return self.grant(self.token_url, grant_type="client_credentials", client_id=CLIENT, client_secret=self.secrets[CLIENT])

    def add_key(self) -> None:
        """From now on a new key signs. The old ones are still listed."""
        raise NotImplementedError

    def withdraw_old_keys(self) -> None:
        raise NotImplementedError

    def hidden(self) -> dict[str, bytes]:
        """What no broker may write down. All tokens of these issuers begin with one of a few headers."""
        return {f"the secret of {client}": secret.encode() for client, secret in self.secrets.items()} | {
            "a token": b"eyJ0eXAiOiJKV1QiLCJ",
            "a token that names its algorithm first": b"eyJhbGciOiJSUzI1NiIs",
        }


class Mock(Issuer):
    """It signs `person` on without asking, and without one it refuses people."""

    def __init__(self, context: Context, lifetime: int, has_tls: bool) -> None:
        super().__init__()
        port = free_port()
        self.command = ["node", f"{context.values['issuer']}/issuer.mjs", str(port)]
        if has_tls:
            authority = Authority(context.work / "issuer")
            self.ca = authority.certificate
            self.command.append(str(authority.issue("issuer")))

        self.url = f"{'https' if has_tls else 'http'}://localhost:{port}"
        self.token_url = f"{self.url}/token"
        self.principal = CLIENT
        self.lifetime = lifetime
        self.audience = AUDIENCE
        self.person: str | None = PERSON
        self.keys = [self.new_key()]
        self.grants_file = context.work / "grants.txt"
        self.grants_file.touch()

    @staticmethod
    def new_key() -> RSAKey:
        return RSAKey.generate_key(2048, {"alg": "RS256", "kid": secrets.token_hex(4)})

    def start(self) -> None:
        self.process = subprocess.Popen(self.command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.apply()

    def stop(self) -> None:
        if self.process.poll() is None:
            self.process.communicate(timeout=60)

    def apply(self) -> None:
        """To be called after a change of the attributes."""
        settings = {
            **{name: getattr(self, name) for name in ("url", "secrets", "lifetime", "person", "audience")},
            "signing_key": self.keys[-1].as_dict(private=True),
            "listed_keys": [key.as_dict(private=False) for key in self.keys],
            "grants_file": str(self.grants_file),
        }
        print(json.dumps(settings), file=self.process.stdin, flush=True)
        assert self.process.stdout.readline() == "ready\n"

    def add_key(self) -> None:
        self.keys.append(self.new_key())
        self.apply()

    def withdraw_old_keys(self) -> None:
        del self.keys[:-1]
        self.apply()

    def claims(self, **others: object) -> dict[str, Any]:
        now = int(time.time())
        return {"iss": self.url, "aud": AUDIENCE, "sub": CLIENT, "iat": now, "exp": now + 3600} | others

    def signed(self, key: RSAKey | None = None, **claims: object) -> str:
        """A token that nobody has asked for."""
        key = key or self.keys[-1]
        return str(jwt.encode({"alg": "RS256", "kid": key.kid}, self.claims(**claims), key))

    def grants(self, kind: str) -> list[dict[str, Any]]:
        """The requests of a `grant_type` that were granted, each with its answer."""
        lines = self.grants_file.read_text().split("\n")[:-1]
        return [grant for grant in map(json.loads, lines) if grant["grant_type"] == kind]

    def hidden(self) -> dict[str, bytes]:
        first = self.grants("authorization_code")[:1]
        names = ("code", "code_verifier", "refresh_token")
        return super().hidden() | {f"a {name}": grant[name].encode() for grant in first for name in names}


@contextlib.contextmanager
def mock(context: Context, lifetime: int = 3600, has_tls: bool = True) -> Iterator[Mock]:
    issuer = Mock(context, lifetime, has_tls)
    issuer.start()
    try:
        yield issuer
    finally:
        issuer.stop()


class Keycloak(Issuer):
    """The realm `shop`, as docs/operate/identity-provider.md sets it up."""

    def __init__(self) -> None:
        super().__init__()
        self.port = free_port()
        self.origin = f"http://localhost:{self.port}"
        self.url = f"{self.origin}/realms/shop"
        self.token_url = f"{self.url}/protocol/openid-connect/token"
        self.principal = f"service-account-{CLIENT}"
        self.password = secrets.token_hex(16)

    def settings(self) -> list[str]:
        return [*super().settings(), "sasl.oauthbearer.sub.claim.name=preferred_username"]

    def realm(self) -> dict[str, Any]:
        audience = {
            "name": "audience",
            "protocol": "openid-connect",
            "protocolMapper": "oidc-audience-mapper",
            "config": {"included.custom.audience": AUDIENCE, "access.token.claim": "true"},
        }
        program = {"clientId": CLIENT, "serviceAccountsEnabled": True, "protocolMappers": [audience]}
        console = {"clientId": "console", "attributes": {"pkce.code.challenge.method": "S256"}}
        person = {"username": PERSON, "enabled": True, "firstName": "C", "lastName": "C", "email": "carol@shop.example"}
        return {
            "realm": "shop",
            "enabled": True,
            "accessTokenLifespan": SHORT_SECONDS,
            "clients": [
                {**client, "id": client["clientId"], "secret": self.secrets[str(client["clientId"])]}
                for client in (program, console)
            ],
            "users": [{**person, "credentials": [{"type": "password", "value": self.password}]}],
        }

    def administer(self, method: str, path: str, body: object = None) -> Any:
        url = f"{self.origin}/realms/master/protocol/openid-connect/token"
        token = self.grant(url, grant_type="password", client_id="admin-cli", username="admin", password=self.password)
        status, answer = request(f"{self.origin}/admin/realms/shop{path}", None, token, body, method)
        assert status < 300, (path, status, answer)
        return answer

    def add_key(self) -> None:
        key = {"name": "new", "providerId": "rsa-generated", "providerType": "org.keycloak.keys.KeyProvider"}
        self.administer("POST", "/components", {**key, "config": {"priority": ["1000"]}})

    def withdraw_old_keys(self) -> None:
        (old,) = self.administer("GET", "/components?name=rsa-generated")
        self.administer("DELETE", f"/components/{old['id']}")


@contextlib.contextmanager
def keycloak(context: Context) -> Iterator[Keycloak]:
    issuer = Keycloak()
    log = context.work / "keycloak.log"
    with tempfile.TemporaryDirectory(prefix="lipno-conform-") as folder, log.open("wb") as output:
        (archive,) = Path(context.values["keycloak_archive"]).glob("*.tar.gz")
        subprocess.run(["tar", "-xf", archive, "-C", folder, "--strip-components=1"], check=True)
        Path(folder, "data/import").mkdir(parents=True)
        Path(folder, "data/import/shop-realm.json").write_text(json.dumps(issuer.realm()))

        command = [f"{folder}/bin/kc.sh", "start-dev", "--import-realm", "--http-host=127.0.0.1", f"--http-port={issuer.port}"]
        env = {
            **os.environ,
            "KC_BOOTSTRAP_ADMIN_USERNAME": "admin",
            "KC_BOOTSTRAP_ADMIN_PASSWORD": issuer.password,
            "JAVA_OPTS_APPEND": "-XX:TieredStopAtLevel=1",
        }
        with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, env=env) as process:
            try:
                wait_for("Keycloak", lambda: process.poll() is not None or "Listening on" in log.read_text(), 600)
                assert process.poll() is None, log.read_text()[-3000:]
                yield issuer
            finally:
                process.kill()


@contextlib.contextmanager
def trusting(context: Context, issuer: Issuer, *settings: str, brokers: int = 1) -> Iterator[Secured]:
    """Secured brokers that also take the issuer's tokens. At the end they are searched for its secrets, too."""
    mechanisms = "sasl.enabled.mechanisms=SCRAM-SHA-512,OAUTHBEARER"
    with secured(context, "SCRAM-SHA-512", mechanisms, *issuer.settings(), *settings, brokers=brokers) as s:
        yield s
        s.secrets |= issuer.hidden()
