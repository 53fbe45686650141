"""Apache Spark in a JVM of its own."""

from cases.support.sql_process import SqlProcess

# Lines of Spark's log that say nothing about the broker, each with why.
QUIET = [
    # Of the machine: no libhadoop, a name that is the loopback address.
    r"NativeCodeLoader: Unable to load native-hadoop library",
    r"Utils: (Your hostname|Set SPARK_LOCAL_IP)",
    # A write that must be refused.
    r"AppendDataExec: Data source write support .* abort",
    # More than a hundred columns.
    r"SparkStringUtils: Truncated the string representation of a plan",
    # Of every stream, and of one that is stopped when it has read all.
    r"ResolveWriteToStream: spark.sql.adaptive.enabled is not supported",
    r"DAGScheduler: Failed to cancel job group",
]


class Spark(SqlProcess):
    NAME = "Spark"
    QUIET = QUIET

    def __init__(self, context, http, command="spark_command", **own):
        pairs = [f"{k}={v}" for k, v in own.items()]
        super().__init__(context, [*context.values[command], http, *pairs])

    def set(self, **switches):
        names = {"vectorised": "iceberg.vectorization.enabled", "pushed": "iceberg.aggregate-push-down.enabled"}
        for switch, on in switches.items():
            self.rows(f"SET `spark.sql.{names[switch]}`={str(on).lower()}")
