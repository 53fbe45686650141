"""One module for each client library: version, Sender, consume, Member, Copier, admin; `drivers.py` says what for."""

import ssl
from typing import Any

from cases.support import records


def produce(library, bootstrap, topic, corpus, idempotent=()):
    """Sends a corpus, a share of it with each codec; `idempotent`: codecs whose producer is."""
    for codec, part in records.slices():
        sender = library.Sender(bootstrap, codec, codec in idempotent)
        sender.send(topic, corpus[part])
        sender.close()


def keywords(security: dict[str, str]) -> dict[str, Any]:
    """A driver's argument `security`, as kafka-python and aiokafka take it."""
    context = ssl.create_default_context(cafile=security["ca"])
    if "certificate" in security:
        context.load_cert_chain(security["certificate"])
        return {"security_protocol": "SSL", "ssl_context": context}
    return {
        "security_protocol": "SASL_SSL",
        "ssl_context": context,
        "sasl_mechanism": security["mechanism"],
        "sasl_plain_username": security["user"],
        "sasl_plain_password": security["password"],
    }
