"""Trino in a JVM of its own."""

from cases.support.sql_process import SqlProcess


class Trino(SqlProcess):
    NAME = "Trino"

    def __init__(self, context, http, **more):
        # What docs/use/tables.md tells a user to put into the catalog's properties.
        properties = {
            **({"iceberg.catalog.type": "rest", "iceberg.rest-catalog.uri": f"http://{http}"} if http else {}),
            **(more or {"fs.local.enabled": "true", "local.location": "/"}),
        }
        pairs = [f"{k}={v}" for k, v in properties.items()]
        super().__init__(context, [*context.values["trino_command"], *pairs])


def of_s3(port, keys):
    return {
        "fs.s3.enabled": "true",
        "s3.endpoint": f"http://127.0.0.1:{port}",
        "s3.region": "us-east-1",
        "s3.path-style-access": "true",
        "s3.aws-access-key": keys["aws_access_key_id"],
        "s3.aws-secret-key": keys["aws_secret_access_key"],
    }
