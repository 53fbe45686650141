"""Runs the client suite: starts a broker and the JVM, runs every case in its own process, prints a table, minds the gaps.

Called by `cargo xtask conform`. Exit code 0: every case passed or is a known gap that still is one. The logs' folder gets
a file `times`, a line for each case: `cargo xtask check` names the slowest of them.
"""

import argparse
import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
import tomllib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from . import case, hosts, parts, private_tmp, table
from .broker import COLD, Broker
from .java import Java, java_command, rest_catalog_command, spark_command, trino_command

HERE = Path(__file__).resolve().parent.parent
# Cases mostly wait, for sessions to end and programs to start: they use a processor for a quarter of their time. With five
# at once, members of groups come too late on a busy machine.
JOBS = 4
# What --cold runs.
OF_CLIENTS = ("after_abort", "groups", "matrix", "mirror", "produce_consume", "programs", "transactions", "vs_kafka")
SETTINGS = [
    "lake.commit.interval.ms=1000",
    "log.cleaner.backoff.ms=500",
    # Members of the consumer protocol take their times from the broker.
    "group.consumer.min.heartbeat.interval.ms=500",
    "group.consumer.heartbeat.interval.ms=500",
    "group.consumer.min.session.timeout.ms=6000",
    "group.consumer.session.timeout.ms=6000",
]


def arguments():
    p = argparse.ArgumentParser(prog="cases")
    p.add_argument("--broker", required=True)
    p.add_argument("--java")
    p.add_argument("--jars")
    p.add_argument("--classes")
    p.add_argument("--old-jars", help="folder of Kafka 3.9's client")
    p.add_argument("--old-python", help="python with librdkafka 2.0.2")
    p.add_argument("--go", help="folder of the Go drivers")
    p.add_argument("--node", help="folder of the Node driver")
    p.add_argument("--browser-tools", help="folder with axe in its node_modules")
    p.add_argument("--spark-jars", help="folder of Spark's jars")
    p.add_argument("--old-spark-jars", help="folder of an older Spark's jars, with the oldest Iceberg")
    p.add_argument("--trino", nargs=2, metavar=("JAVA", "JARS"), help="java of version 25, folder of Trino's jars")
    p.add_argument("--prometheus", help="the program")
    p.add_argument("--minio", help="the program")
    p.add_argument("--postgres", help="the program, with psql and the ODBC driver in its environment")
    p.add_argument("--sql-broker", required=True, help="the broker with lipno-sql beside it")
    p.add_argument("--released-broker", help="the same, both optimised")
    p.add_argument("--jdbc-jars", help="folder of PostgreSQL's JDBC driver")
    p.add_argument("--debezium-jars", help="folder of Kafka Connect with Debezium")
    p.add_argument("--registry-jars", help="folder of Confluent's client of the schema registry")
    p.add_argument("--glue-jars", help="folder of the serializer of AWS Glue's schema registry")
    p.add_argument("--rest-catalog-jars", help="folder of the jars of Iceberg's REST servlet")
    p.add_argument("--kcat", action="store_true")
    p.add_argument("--cc", action="store_true", help="cc is installed")
    p.add_argument("--part", help="only the cases of this part of `check --release`")
    p.add_argument("--soaked", action="append", default=[], help="a text in the names of cases that no part has")
    p.add_argument("--full", action="store_true")
    p.add_argument("--cold", action="store_true", help="the cases of clients, with every read served from a table")
    p.add_argument("--only", default="", help="only cases whose name has this text")
    p.add_argument("--clients-table", metavar="FILE", help="runs the client libraries' cases alone and writes their table")
    p.add_argument("--resume", metavar="FILE", type=Path, help="leaves out what passed in an earlier run with this file")
    p.add_argument("--logs", required=True, help="folder for the logs of this run")
    return p.parse_args()


def load_cases():
    from . import (  # noqa: F401
        after_abort,
        audit,
        aws_setups,
        backup,
        cluster_tools,
        cold,
        cold_figures,
        cold_kills,
        cold_moves,
        cold_trial,
        compaction,
        compaction_quiet,
        compat,
        compat_cluster,
        compat_cold,
        console_figures,
        console_interface,
        console_pages,
        console_schemas,
        drop_in,
        examples,
        failover,
        flights,
        groups,
        growth,
        host_faults,
        lake,
        lake_arranged,
        lake_arranged_figures,
        lake_arranged_kills,
        lake_arranged_outside,
        lake_cluster,
        lake_columns,
        lake_days,
        lake_engines,
        lake_faults,
        lake_glue,
        lake_history,
        lake_keys,
        lake_live,
        lake_live_load,
        lake_odd_records,
        lake_random,
        lake_rebuild,
        lake_refusals,
        lake_rest,
        lake_spark,
        lake_trino,
        lake_truth,
        lake_truth_engines,
        lake_types,
        lake_widening,
        latest,
        left_out,
        logins,
        matrix,
        mirror,
        monitoring,
        nearest,
        network_faults,
        only_copy,
        produce_consume,
        programs,
        refusals,
        registry_api,
        registry_kills,
        registry_protobuf,
        registry_serializers,
        registry_verdicts,
        repair,
        restores,
        schemas_figures,
        schemas_glue,
        schemas_random,
        schemas_tables,
        secure_engines,
        secure_tools,
        sql_access,
        sql_bounds,
        sql_console,
        sql_drivers,
        sql_figures,
        sql_oracle,
        sql_program,
        sql_pruning,
        sql_views,
        superset,
        tools,
        topic_configs,
        transactions,
        tutorial,
        uis,
        vs_kafka,
    )
    from .careless import sequences  # noqa: F401

    return dict(case.CASES)


def load_gaps(cases):
    gaps = tomllib.loads((HERE / "known_gaps.toml").read_text()).get("gap", [])
    for g in gaps:
        if g["case"] not in cases or not g["reason"].strip():
            raise SystemExit(f"known_gaps.toml: {g} names no case or gives no reason")
    return {g["case"]: g["reason"] for g in gaps}


class Result:
    def __init__(self, name, state, seconds=0.0, note="", detail=""):
        self.name, self.state, self.seconds, self.note, self.detail = name, state, seconds, note, detail


def last_line(result: Result) -> str:
    return str(result.detail).strip().rpartition("\n")[2][:500]


def kill_case(pid):
    """Kills a case with all that it started. Its brokers have sessions of their own, so they are found by their parent."""
    os.killpg(pid, signal.SIGSTOP)
    for stat in Path("/proc").glob("[0-9]*/stat"):
        # A process may end while it is looked at.
        with contextlib.suppress(OSError):
            if int(stat.read_bytes().rsplit(b")", 1)[1].split()[1]) == pid:
                os.kill(int(stat.parent.name), signal.SIGKILL)
    os.killpg(pid, signal.SIGKILL)


def run_one(c, values, logs):
    """One case in a process of its own; its output goes to a file."""
    work = logs / c.name.replace(" ", "-").replace("/", "-").replace(":", "")
    work.mkdir(parents=True)
    context = {**values, "work": str(work)}
    (work / "context.json").write_text(json.dumps(context))
    started = time.monotonic()
    with (work / "output.txt").open("wb") as out:
        process = subprocess.Popen(
            [sys.executable, "-m", "cases.run_case", c.module, c.name, str(work)],
            stdin=subprocess.DEVNULL,
            stdout=out,
            stderr=subprocess.STDOUT,
            cwd=HERE,
            start_new_session=True,
        )
        limit = c.full_limit if values["full"] else c.limit
        timer = threading.Timer(limit, lambda: kill_case(process.pid))
        timer.start()
        process.wait()
        timer.cancel()
    seconds = time.monotonic() - started
    try:
        r = json.loads((work / "result.json").read_text())
    except FileNotFoundError:
        why = f"no end within {limit} s" if seconds >= limit else f"died with {process.returncode}"
        r = {"error": f"{why}; its output is in {work}/output.txt", "note": ""}
    state = "FAILED" if r["error"] else "passed"
    return Result(c.name, state, seconds, r["note"], r["error"])


def gapped(result, gaps):
    """A known gap may fail; one that works must leave the list."""
    reason = gaps.get(result.name)
    if reason is None or result.state == "skipped":
        return result
    if result.state == "passed":
        text = "this gap is closed: take it out of known_gaps.toml"
        return Result(result.name, "FAILED", result.seconds, text, text)
    return Result(result.name, "gap", result.seconds, reason, "")


def run_all(chosen, values, logs, show):
    # Those that others wait for first, then the longest, so that none of these is left for the end.
    together = sorted((c for c in chosen if not c.alone), key=lambda c: (not c.name.startswith("produce: "), -c.limit))
    alone = [c for c in chosen if c.alone]
    results = {}

    def go(c):
        results[c.name] = show(run_one(c, values, logs))

    with ThreadPoolExecutor(JOBS) as pool:
        list(pool.map(go, together))
    for c in alone:
        go(c)
    return [results[c.name] for c in chosen]


def main():
    args = arguments()
    logs = Path(args.logs).resolve()
    logs.mkdir(parents=True, exist_ok=True)
    cases = load_cases()
    gaps = load_gaps(cases)
    if args.cold:
        os.environ[COLD] = "yes"
        cases = {name: c for name, c in cases.items() if c.module.removeprefix("cases.") in OF_CLIENTS}
    in_part = {name for name, c in cases.items() if not args.part or parts.part_of(c, args.soaked) == args.part}
    here = {"java"} if args.java else set()
    here |= {"kcat"} if args.kcat else set()
    here |= {"cc"} if args.cc else set()
    here |= {program for program in ("openssl", "promtool", "chromium") if shutil.which(program)}
    here |= {"python3.11"} if args.old_python else set()
    here |= {"go"} if args.go else set()
    here |= {"node"} if args.node else set()
    here |= {"spark"} if args.spark_jars else set()
    here |= {"prometheus"} if args.prometheus else set()
    here |= {"minio"} if args.minio else set()
    here |= {"postgres"} if args.postgres else set()
    here |= {"released"} if args.released_broker else set()
    here |= {"trino"} if args.trino else set()
    here |= {"OLDER_LIPNO"} if os.environ.get("OLDER_LIPNO") else set()
    # Under CI a case that lacks it fails and says so.
    here |= {"root for a /tmp of its own"} if os.environ.get("CI") == "true" or private_tmp.is_possible() else set()
    here |= {hosts.NEEDS} if hosts.is_possible() else set()
    chosen, results = [], []
    behind = set(args.resume.read_text().splitlines()) if args.resume and args.resume.exists() else set()
    behind |= cases.keys() - in_part
    ahead = [c for c in cases.values() if args.only in c.name and (args.full or not c.full) and c.name not in behind]
    corpora = any(c.corpora for c in ahead)
    for c in cases.values():
        if (args.clients_table and not table.is_in(c.name)) or (c.full and not (args.full or args.clients_table)):
            continue
        absent = [n for n in c.needs if n not in here]
        needed = corpora and c.name.startswith("produce: ")
        if (args.only not in c.name or c.name in behind) and not needed:
            continue
        if absent:
            results.append(Result(c.name, "skipped", note=f"no {', '.join(absent)}"))
        else:
            chosen.append(c)
    (logs / "skipped").write_text("".join(f"{r.name}: {r.note}\n" for r in results))

    def show(r):
        r = gapped(r, gaps)
        why = last_line(r) if r.state == "FAILED" else r.note
        print(f"{r.state:8} {r.seconds:6.1f} s  {r.name}  {why}", flush=True)
        with (logs / "times").open("a") as times:
            times.write(f"{r.seconds:.1f}\t{r.name}\n")
        if args.resume and r.state in ("passed", "gap"):
            with args.resume.open("a") as passed:
                passed.write(f"{r.name}\n")
        return r

    started = time.monotonic()
    # Broker data outside the project: it is large and of no use after the run.
    with tempfile.TemporaryDirectory(prefix="lipno-conform-") as folder:
        broker = Broker(args.broker, folder, SETTINGS)
        jvm = Java(java_command(args.java, args.jars, args.classes), logs / "java.log") if args.java else None
        try:
            values = {
                "bootstrap": broker.bootstrap,
                "binary": str(Path(args.broker).resolve()),
                "java_port": jvm and jvm.port,
                "java_command": jvm and jvm.command,
                "old_java_command": args.old_jars and java_command(args.java, args.old_jars, args.classes),
                "old_python": args.old_python,
                "go": args.go,
                "node": args.node,
                "browser_tools": args.browser_tools,
                "prometheus": args.prometheus,
                "minio": args.minio,
                "postgres": args.postgres,
                "sql_broker": args.sql_broker,
                "released_broker": args.released_broker,
                "jdbc_jars": args.jdbc_jars,
                "debezium_jars": args.debezium_jars,
                "registry_jars": args.registry_jars,
                "glue_jars": args.glue_jars,
                "rest_catalog_command": args.java and rest_catalog_command(args.java, args.rest_catalog_jars),
                "spark_command": args.spark_jars and spark_command(args.java, args.spark_jars, HERE / "java"),
                "old_spark_command": args.old_spark_jars and spark_command(args.java, args.old_spark_jars, HERE / "java"),
                "trino_command": args.trino and trino_command(args.trino[0], args.trino[1], HERE / "java"),
                "lake": str(broker.lake),
                "http": broker.http,
                "full": args.full,
                "kcat": args.kcat,
            }
            results = run_all(chosen, values, logs, show) + results
            # The JVM first: a client that a tool left open would complain of a broker that is gone.
            if jvm:
                jvm.stop()
                name = "java: no unexpected warning from clients or tools"
                results.append(show(Result(name, *verdict(jvm.complaints()))))
            code = broker.stop()
            complaints = [f"exit code {code}"] if code else []
            complaints += broker.complaints()
            (logs / "broker.log").write_text(broker.log_text())
            results.append(show(Result("broker: stops with 0, no warning in its log", *verdict(complaints))))
        finally:
            if jvm:
                jvm.stop()
            if broker.process.poll() is None:
                broker.stop()
    code = report(results, time.monotonic() - started)
    if args.clients_table:
        table.write(Path(args.clients_table), results, gaps)
    raise SystemExit(code)


def verdict(complaints):
    shown = "\n".join(complaints[:20])
    return ("FAILED" if complaints else "passed", 0.0, "", shown)


def report(results, seconds):
    print("\n| case | result | s | what |\n| --- | --- | --- | --- |")
    for r in results:
        print(f"| {r.name} | {r.state} | {r.seconds:.1f} | {r.note.replace('|', '/')} |")
    failed = [r for r in results if r.state == "FAILED"]
    for r in failed:
        print(f"\nFAILED {r.name}\n{r.detail}", file=sys.stderr)
    # Once more and in few lines, because a CI service shows only the end of the output.
    for r in failed:
        print(f"failed: {r.name}: {last_line(r)}", flush=True)
    count = {s: sum(r.state == s for r in results) for s in ("passed", "FAILED", "skipped", "gap")}
    print(f"\ncases: {count['gap']} known gaps, {seconds:.0f} s")
    print(f"{count['passed']} passed, {count['FAILED']} failed, {count['skipped']} skipped", flush=True)
    may_skip = os.environ.get("CI") not in ("true", "1")
    return 1 if failed or (count["skipped"] and not may_skip) or not count["passed"] else 0


if __name__ == "__main__":
    main()
