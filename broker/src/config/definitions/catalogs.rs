//! The table of broker configs for outer catalogs and for keys to single tables; part of `broker::BROKER_DEFINITIONS`.

use super::Allowed::Range;
use super::Definition;
use super::kinds::{int, long, password, text};

pub(super) static CATALOGS: &[Definition] = &[
    text(
        "lake.glue.catalog.id",
        "",
        "The AWS account whose Glue catalog gets the tables. Empty: that of the broker's key.",
    ),
    text(
        "lake.glue.database",
        "",
        "Publish the tables in this database of AWS Glue, which is created if it is missing. Needs a lake in S3. Empty: do not.",
    ),
    text(
        "lake.glue.endpoint",
        "",
        "URL of Glue. Empty: AWS_ENDPOINT_URL_GLUE, AWS_ENDPOINT_URL, a profile, or AWS itself.",
    ),
    text("lake.glue.region", "", "Region of Glue. Empty: that of the bucket."),
    long(
        "lake.publish.interval.ms",
        "30000",
        Range(0, 300_000),
        "The least time between two updates of one table in Glue or in a REST catalog.",
    ),
    password(
        "lake.rest.credential",
        "`client id:secret`, for which the REST catalog's OAuth server gives tokens.",
    ),
    text(
        "lake.rest.namespace",
        "",
        "Namespace of the tables in the REST catalog, with dots between its levels. Empty: lake.namespace.",
    ),
    text(
        "lake.rest.oauth.url",
        "",
        "URL that gives tokens for lake.rest.credential. Empty: /v1/oauth/tokens of the catalog.",
    ),
    text("lake.rest.scope", "catalog", "OAuth scope of the tokens for lake.rest.credential."),
    password("lake.rest.token", "A bearer token for the REST catalog, in place of lake.rest.credential."),
    text(
        "lake.rest.url",
        "",
        "Publish the tables in the Iceberg REST catalog at this URL, which ends before /v1. Needs a lake in S3. Empty: do not.",
    ),
    text("lake.rest.warehouse", "", "The warehouse in the REST catalog, if it has several."),
    text(
        "lake.s3.role.arn",
        "",
        "With lake.catalog.client.config=vended: the IAM role from which keys for single tables are made. MinIO needs none.",
    ),
    text(
        "lake.s3.sts.endpoint",
        "",
        "URL of the STS that makes temporary keys for single tables. Empty: AWS_ENDPOINT_URL_STS, \
         AWS_ENDPOINT_URL, the store's endpoint, or AWS \
         itself.",
    ),
    int(
        "lake.s3.vended.seconds",
        "3600",
        Range(900, 43_200),
        "How long a temporary key for one table lasts, and so how long a removed ACL still opens files. AWS gives a broker that has a role itself \
         3600 at most.",
    ),
];
