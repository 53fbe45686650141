"""How engines log in to the catalog, and how they are refused."""

import os
import re
import subprocess
from collections.abc import Callable
from typing import Any

from cases.support.context import Context
from cases.support.secured import Secured

DENIED = "User:alice is not authorized"


def refused(kind: type[Exception], words: str, do: Callable[..., object], *arguments: Any, **named: Any) -> None:
    try:
        done = do(*arguments, **named)
    except kind as refusal:
        if not re.search(words, str(refusal)):
            raise
    else:
        raise AssertionError(f"not refused: {arguments}: {done}")


def prepare_jvm(context: Context, s: Secured) -> None:
    """JVMs that start from now on trust the brokers' CA, and read their arguments as UTF-8."""
    store = context.work / "trust.p12"
    command = ["keytool", "-importcert", "-noprompt", "-storepass", "changeit"]
    subprocess.run([*command, "-keystore", store, "-file", s.old.certificate], stdin=subprocess.DEVNULL, check=True, timeout=100)
    os.environ["JAVA_TOOL_OPTIONS"] = f'-Djavax.net.ssl.trustStore="{store}" -Djavax.net.ssl.trustStorePassword=changeit'
    os.environ["LC_ALL"] = "C.UTF-8"


def trino_login(s: Secured, uri: str) -> dict[str, str]:
    """The properties with which Trino logs in to the catalog as alice."""
    return {
        "iceberg.rest-catalog.uri": uri,
        "iceberg.rest-catalog.security": "OAUTH2",
        "iceberg.rest-catalog.oauth2.credential": f"alice:{s.passwords['alice']}",
        "iceberg.rest-catalog.oauth2.server-uri": f"{uri}/v1/oauth/tokens",
    }
