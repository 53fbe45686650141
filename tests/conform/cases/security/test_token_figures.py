"""The broker's CPU time for a login with a token, beside Apache Kafka."""

import contextlib
import statistics

import pytest

from cases.security.issuers import AUDIENCE, mock
from cases.streams.wire import Wire, codes
from cases.support import figures
from cases.support.apache_kafka import measured_kafka
from cases.support.broker import Broker
from cases.support.context import Context
from cases.support.ports import free_port
from cases.support.speed import cpu_of

LOGINS = 4_000
WARM_UP_ROUNDS = 5
ROUNDS = 3
HANDLER = "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler"
MODULE = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule"


def microseconds(address: str, pid: int, tokens: list[str]) -> float:
    """Each login has a connection and a token of its own."""
    rounds = []
    for first in range(0, len(tokens), LOGINS):
        before = cpu_of(pid)
        for token in tokens[first : first + LOGINS]:
            with contextlib.closing(Wire(address)) as wire:
                assert not codes(wire("SaslHandshake", 1, Mechanism="OAUTHBEARER"))
                answer = wire("SaslAuthenticate", 2, AuthBytes=f"n,,\x01auth=Bearer {token}\x01\x01".encode())
                assert answer["SessionLifetimeMs"] > 0, answer
        rounds.append((cpu_of(pid) - before) * 1e6 / LOGINS)
    return statistics.median(rounds[WARM_UP_ROUNDS:])


@pytest.mark.case("tokens: figures of CPU time beside Apache Kafka")
@pytest.mark.needs("java", "node")
@pytest.mark.full
@pytest.mark.alone
@pytest.mark.limit(900)
def test_login(context: Context, folder: str) -> None:
    with mock(context, has_tls=False) as issuer:
        tokens = [issuer.signed(jti=str(number)) for number in range(LOGINS * (WARM_UP_ROUNDS + ROUNDS))]
        keys_url = f"{issuer.url}/jwks"
        of_both = {
            "sasl.enabled.mechanisms": "OAUTHBEARER",
            "sasl.oauthbearer.expected.issuer": issuer.url,
            "sasl.oauthbearer.expected.audience": AUDIENCE,
            "sasl.oauthbearer.jwks.endpoint.url": keys_url,
            "connections.max.reauth.ms": "3600000",
        }

        port = free_port()
        listeners = f"listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:{port}"
        settings = [f"{name}={value}" for name, value in of_both.items()]
        settings += ["lake.mode=off", "max.connection.creation.rate=2147483647", listeners]
        with Broker(figures.program(context), folder, settings) as broker:
            ours = microseconds(f"127.0.0.1:{port}", broker.process.pid, tokens)

        port = free_port()
        of_kafka = {
            "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CLIENTS:SASL_PLAINTEXT",
            "listener.name.clients.oauthbearer.sasl.server.callback.handler.class": HANDLER,
            "listener.name.clients.oauthbearer.sasl.jaas.config": f'{MODULE} required unsecuredLoginStringClaim_sub="broker";',
        }
        allowed = f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={keys_url}"
        with measured_kafka(context, allowed, secured=(port, of_both | of_kafka)) as peer:
            theirs = microseconds(f"127.0.0.1:{port}", peer.pid, tokens)

    for system, found in (("Lipno", ours), ("Kafka", theirs)):
        figures.note(context, "a connection logs in with a new RS256 token", ("CPU", found, "µs"), system=system)
