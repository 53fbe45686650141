"""A lake in Azure or GCS, from the first record to a restore; the keys by which it is reached; and stores that lack something."""

import json
import os
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import parse_qs

import pytest

from cases.commands.program import Lipno
from cases.recovery.saving import rehearse
from cases.sql.standalone import alone
from cases.support import clouds, engines, gcs_server, marks, s3
from cases.support.broker import Broker, wait_for
from cases.support.clouds import Azurite, CloudStore
from cases.support.cold import COLD, QUICK, restore, values, wait_released
from cases.support.context import Context
from cases.support.front import Answer, Front, Request, as_json
from cases.support.published import numbers
from cases.support.schemas import expect, status
from cases.support.sql import connect, port_of, rows, sql_broker
from cases.support.topics import alter, create, delete, send, wait_for_lake

SUM = "SELECT count(*), sum(n)::bigint FROM {}"


def fill(broker: Broker, commits: int) -> None:
    create(broker.bootstrap, "t", **COLD)
    for n in range(commits):
        send(broker.bootstrap, "t", numbers(n))
        wait_released(broker, "t", n + 1)


@pytest.mark.case("clouds: a cold topic in {on} is read by consumers, SQL, DuckDB and PyIceberg, and restored")
@pytest.mark.limit(300)
@pytest.mark.parametrize("on", clouds.variants())
def test_chain(context: Context, cloud: CloudStore) -> None:
    with sql_broker(context, *QUICK, *cloud.settings("a lake/ü")) as broker:
        fill(broker, 4)
        expect(values(broker, "t"), numbers(0, 1, 2, 3))
        assert broker.lake_command("verify", "t")["ok"]

        table = engines.catalog(broker.http, **cloud.for_pyiceberg()).load_table("lipno.t")
        assert table.location().startswith(cloud.url("a lake/ü/")), table.location()
        expect(sorted(table.scan().to_arrow()["n"].to_pylist()), [0, 1, 2, 3])
        for namespace in ("lipno", "lipno_live"):
            expect(cloud.in_duckdb(broker.http, SUM.format(f"lake.{namespace}.t")), [(4, 6)])

        # Apart from a broker, the key is the environment's, and the catalog says where the store is.
        key = cloud.key().split("=", 1)[1]
        os.environ["AZURE_STORAGE_KEY" if isinstance(cloud, Azurite) else "GOOGLE_APPLICATION_CREDENTIALS"] = key
        with alone(context, broker.http) as apart, connect(apart.port) as first, connect(port_of(broker)) as second:
            assert rows(first, SUM.format("t")) == rows(second, SUM.format("t")) == [(4, 6)]

        broker.kill()
        restore(broker)
        broker.start()
        send(broker.bootstrap, "t", numbers(4))
        wait_released(broker, "t", 1)
        expect(values(broker, "t"), numbers(0, 1, 2, 3, 4))
        assert broker.lake_command("verify", "t")["ok"]


@pytest.mark.case("clouds: a restore in {on} sets a large file aside")
@pytest.mark.full
@pytest.mark.limit(200)
@pytest.mark.parametrize("on", clouds.variants())
def test_large_move(context: Context, cloud: CloudStore) -> None:
    with Broker(context.binary, context.work / "broker", [*QUICK, *cloud.settings("lake")]) as broker:
        fill(broker, 1)
        save = rehearse(broker)["save"]
        alter(broker.bootstrap, "t", max_message_bytes="20000000")
        send(broker.bootstrap, "t", [os.urandom(9 << 20)], **{"message.max.bytes": 20_000_000})
        wait_released(broker, "t", 2)
        broker.kill()

        def large_files() -> dict[str, bytes]:
            files = {name: cloud.read(name) or b"" for name in cloud.names()}
            return {name: data for name, data in files.items() if len(data) > 8 << 20}

        before = large_files()
        restore(broker, "--save", str(save))

        assert before
        assert large_files() == {name.replace("lake/", "lake/lost+found/", 1): data for name, data in before.items()}


@pytest.mark.case("clouds: a store like {on} that ignores conditions is refused at the start")
@pytest.mark.parametrize("on", clouds.variants())
def test_no_conditions(context: Context, cloud: CloudStore) -> None:
    def takes_all(request: Request) -> Answer:
        return (200, b"") if request.method == "PUT" else (404, b"")

    front = Front(takes_all)
    with pytest.raises(RuntimeError, match=r"ignores .*, so a write could replace an object"):
        Broker(context.binary, context.work / "broker", cloud.settings("lake", f"127.0.0.1:{front.port}"))


@pytest.mark.case("clouds: a SAS token works and shows nowhere, and its lack of the right to delete is told")
@pytest.mark.needs("node")
@pytest.mark.parametrize("on", ["Azure"])
def test_sas(context: Context, cloud: Azurite) -> None:
    token = cloud.sas_token("rcwl")
    settings = [*QUICK, f"lake.url={cloud.url('lake')}", cloud.endpoint(), f"lake.azure.sas.token=?{token}"]
    with Broker(context.binary, context.work / "broker", settings, {"RUST_LOG": "debug"}) as broker:
        why = broker.lake_command("status")["store_error"]
        assert "files cannot be removed" in why and "permission d" in why, why
        fill(broker, 2)
        expect(values(broker, "t"), numbers(0, 1))

        signature = max(parse_qs(token)["sig"][0].replace("+", "/").split("/"), key=len).rstrip("=")
        assert signature not in broker.log_text() + json.dumps(broker.lake_command("status"))

        assert broker.stop() == 0
        broker.settings[-1] = f"lake.azure.sas.token={cloud.sas_token('rcwdl')}"
        probes = [key for key in cloud.names() if "_lipno-probe" in key]
        broker.start()
        expect(broker.lake_command("status")["store_error"], None)
        assert {key for key in cloud.names() if "_lipno-probe" in key} <= set(probes)


@pytest.mark.case("clouds: GCS is reached with the machine's tokens, and a denial of deletes is told")
@pytest.mark.needs("node")
@pytest.mark.parametrize("on", ["GCS"])
def test_machine_tokens(context: Context, cloud: CloudStore) -> None:
    proxy = s3.Proxy(cloud.port)
    proxy.rule = lambda request: (403, b"<Error><Code>AccessDenied</Code></Error>") if request.method == "DELETE" else None
    settings = [*QUICK, f"lake.url={cloud.url('lake')}", cloud.endpoint(address=f"127.0.0.1:{proxy.port}")]
    env = {"GCE_METADATA_HOST": f"127.0.0.1:{cloud.port}", "HOME": str(context.work)}

    with Broker(context.binary, context.work / "broker", settings, env) as broker:
        assert "storage.objects.delete" in broker.lake_command("status")["store_error"]
        fill(broker, 2)
        expect(values(broker, "t"), numbers(0, 1))


@pytest.mark.case("clouds: Azure is reached with a workload identity as AKS sets it up")
def test_workload_identity(context: Context) -> None:
    """Azurite takes tokens only over TLS, so the store is a mock that notes them."""
    seen: list[Request] = []

    def answer(request: Request) -> Answer:
        seen.append(request)
        if request.path == "/tenant/oauth2/v2.0/token":
            return as_json(200, {"access_token": "of-entra", "expires_in": 3600})
        return 404, b"<Error><Code>ContainerNotFound</Code></Error>"

    front = Front(answer)
    (context.work / "token").write_text("of-kubernetes")
    env = {"AZURE_CLIENT_ID": "client", "AZURE_TENANT_ID": "tenant", "AZURE_AUTHORITY_HOST": f"{front.url}/"}
    env |= {"AZURE_FEDERATED_TOKEN_FILE": str(context.work / "token"), "IDENTITY_ENDPOINT": f"http://{clouds.NOBODY}"}
    settings = ["lake.url=abfss://lakes@shop.dfs.core.windows.net", f"lake.azure.endpoint={front.url}"]

    with Broker(context.binary, context.work / "broker", settings, env) as broker:
        assert "create the container first" in wait_for("the error", lambda: broker.lake_command("status")["store_error"])

    expect(parse_qs(seen[0].body.decode())["client_assertion"], ["of-kubernetes"])
    expect({request.headers["authorization"] for request in seen[1:]}, {"Bearer of-entra"})


@pytest.mark.case("clouds: a dropped table goes from {on}, also beside the folders of other tools")
@pytest.mark.parametrize("on", clouds.variants())
def test_folders(context: Context, cloud: CloudStore) -> None:
    with Broker(context.binary, context.work / "broker", [*QUICK, *cloud.settings("lake")]) as broker:
        create(broker.bootstrap, "t", lake_on_topic_delete="drop")
        send(broker.bootstrap, "t", numbers(0))
        wait_for_lake(broker.lake_command, "t")
        cloud.write("lake/lipno/t/data/", b"")

        delete(broker.bootstrap, "t")
        wait_for("the table to go", lambda: not broker.lake_command("status")["tables"])
        expect([key for key in cloud.names() if "/t/" in key and not key.endswith("/")], [])


@pytest.mark.case("clouds: an erasure in {on} also replaces a file in lost+found")
@pytest.mark.parametrize("on", clouds.variants())
def test_erasure(context: Context, cloud: CloudStore) -> None:
    mark = marks.new_mark()
    with Broker(context.binary, context.work / "broker", [*QUICK, *cloud.settings("lake")]) as broker:
        create(broker.bootstrap, "t")
        send(broker.bootstrap, "t", [b'{"user": "%b"}' % mark, b'{"user": "anna"}'])
        wait_for_lake(broker.lake_command, "t")

        def having(text: bytes) -> list[str]:
            return marks.having(text, ((key, cloud.read(key) or b"") for key in cloud.names()))

        # As a restore moves them.
        for key in cloud.names():
            if key.endswith(".parquet"):
                cloud.write(key.replace("lake/", "lake/lost+found/", 1), cloud.read(key))
        assert any("lost+found" in key for key in having(mark))

        receipt = Lipno.at(context, broker).json("erase", "--topic", "t", "--where", f"user={mark.decode()}", "--yes")
        assert receipt["done"] and "soft delete" in str(receipt["out_of_reach"]), receipt
        expect(having(mark), [])
        assert any("lost+found" in key for key in having(b"anna"))


@pytest.mark.case("clouds: rows go on while GCS refuses the version hint of a rebuild or a fill")
def test_busy_hint(context: Context) -> None:
    hint = "lake/lipno/t/metadata/version-hint.text"
    with (
        clouds.started(context, "GCS") as cloud,
        Broker(context.binary, context.work / "broker", ["lake.commit.interval.ms=300", *cloud.settings("lake")]) as broker,
        ThreadPoolExecutor() as pool,
    ):
        create(broker.bootstrap, "t")
        send(broker.bootstrap, "t", numbers(0))
        version = wait_for_lake(broker.lake_command, "t")["version"]
        wait_for("the first hint", lambda: cloud.read(hint) == str(version).encode())

        cloud.write(gcs_server.BUSY + hint, b"")
        rebuild = pool.submit(broker.lake_command, "rebuild", "t")
        try:
            wait_for("the rebuild's commit", lambda: status(broker, "t")["version"] > version)
            send(broker.bootstrap, "t", numbers(1))
            wait_for("a row after the rebuild", lambda: status(broker, "t")["rows"] == 2)
            send(broker.bootstrap, "t", [b'{"n": 0.5}'])
            wait_for("a row that needs a wider column", lambda: status(broker, "t")["rows"] == 3)
        finally:
            cloud.remove(gcs_server.BUSY + hint)

        rebuild.result()
        wait_for("the newest hint", lambda: cloud.read(hint) == str(status(broker, "t")["version"]).encode())
