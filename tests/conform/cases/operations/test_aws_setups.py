"""What works with boto3 works with the broker: both run in one setup, and must sign with the same key at the same host.

One server on loopback is S3, STS, the SSO portal, a container's agent, an instance's metadata service, and the proxy for all
other hosts. The id of each key that it gives out tells how it was asked for.
"""

import hashlib
import json
import os
import re
import ssl
import subprocess
import sys
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

import pytest

from cases.support.broker import Broker, wait_for
from cases.support.certificates import Authority
from cases.support.context import Context
from cases.support.front import Answer, Front, Request, as_json
from cases.support.schemas import expect
from cases.support.topics import create

BOTO3 = "import boto3; boto3.client('s3').put_object(Bucket='lakes', Key='boto3', Body=b'')"
ARN = "arn:aws:iam::123456789012:role"
LATER = "2099-01-01T00:00:00Z"


def issued(name: str) -> dict[str, str]:
    return {"AccessKeyId": name, "SecretAccessKey": "s", "Token": "t", "SessionToken": "t", "Expiration": LATER}


class Aws:
    def __init__(self, denied: str = "", tls: ssl.SSLContext | None = None) -> None:
        self.denied = denied
        self.objects: set[str] = set()
        # The key of each put, and each host that was asked of the proxy.
        self.seen: list[str] = []
        self.front = Front(self.answer, tls)

    def answer(self, request: Request) -> Answer:
        url = urlsplit(request.path)
        authorization = request.headers.get("authorization", "")
        signer = "".join(re.findall("Credential=([^/]+)", authorization))
        if request.method == "CONNECT":
            self.seen.append(request.path.removeprefix("lakes."))
            return 403, b""
        if url.path == "/":
            return self.sts(dict(parse_qsl(request.body.decode())), signer)
        if url.path == "/container":
            return as_json(200, issued(f"container{authorization}"))
        if url.path.startswith("/latest/"):
            return as_json(200, issued("instance")) if url.path.endswith("/word") else (200, b"word")
        if url.path == "/federation/credentials":
            name = "-".join([*sorted(dict(parse_qsl(url.query)).values()), request.headers["x-amz-sso_bearer_token"]])
            role = {"accessKeyId": name, "secretAccessKey": "s", "sessionToken": "t", "expiration": 4 * 10**12}
            return as_json(200, {"roleCredentials": role})
        return self.s3(request, signer)

    def sts(self, form: dict[str, str], signer: str) -> Answer:
        asked = [form.get(name, "") for name in ("ExternalId", "DurationSeconds", "WebIdentityToken")]
        name = "-".join(filter(None, [form["RoleArn"].rpartition("/")[2], *asked, signer]))
        fields = "".join(f"<{tag}>{text}</{tag}>" for tag, text in issued(name).items() if tag != "Token")
        return 200, "<{0}Response><{0}Result><Credentials>{1}</Credentials></{0}Result></{0}Response>".format(
            form["Action"], fields
        ).encode()

    def s3(self, request: Request, signer: str) -> Answer:
        if signer == self.denied:
            return 403, b"<Error><Code>AccessDenied</Code></Error>"
        if request.method == "PUT":
            self.seen.append(signer)
            status = 412 if request.path in self.objects else 200
            self.objects.add(request.path)
            return status, b""
        if request.method == "POST":
            return 200, b"<DeleteResult><Deleted><Key>all</Key></Deleted></DeleteResult>"
        return (200, b"<ListBucketResult></ListBucketResult>") if "list-type" in request.path else (404, b"")


@dataclass
class Setup:
    """In texts, URL stands for the server and HOME for the home folder. An empty variable is unset."""

    # What the server sees of boto3.
    wanted: str
    config: str = ""
    credentials: str = ""
    env: dict[str, str] = field(default_factory=dict)
    # The identity that the broker keeps instead, with a warning.
    kept: str = ""
    # The key that the bucket refuses.
    denied: str = ""


def key(name: str) -> str:
    return f"aws_access_key_id={name}\naws_secret_access_key=s\n"


DEFAULT = f"[default]\n{key('own')}"
ROLE = f"[default]\nregion=eu-west-1\nrole_arn={ARN}/a\n"
CONTAINER = {"AWS_CONTAINER_CREDENTIALS_FULL_URI": "URL/container"}
POD = {**CONTAINER, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": "HOME/token"}
INSTANCE = {"AWS_EC2_METADATA_DISABLED": ""}
NO_ENDPOINT = {"AWS_ENDPOINT_URL": ""}
SSO = (
    "[default]\nsso_session=work\nsso_account_id=1\nsso_role_name=r\n[sso-session work]\nsso_region=eu-west-1\nsso_start_url=URL"
)
SETUPS = {
    "upper case, indented": Setup("own", credentials="[default]\n  AWS_ACCESS_KEY_ID: own\n  AWS_SECRET_ACCESS_KEY = s"),
    "a container's token": Setup("containerX", env={**CONTAINER, "AWS_CONTAINER_AUTHORIZATION_TOKEN": "X"}),
    "a chain of roles": Setup(
        "a-id-b-900-own",
        f"{ROLE}source_profile=b\nexternal_id=id\n[profile b]\nrole_arn={ARN}/b\nsource_profile=c\nduration_seconds=900",
        f"[c]\n{key('own')}",
    ),
    "a web identity in a profile": Setup("a-token", f"{ROLE}web_identity_token_file=HOME/token"),
    "SSO": Setup("1-r-login", SSO),
    "a key beside a role": Setup("a-own", f"{ROLE}source_profile=default", DEFAULT, kept="own"),
    "a pod beside a profile": Setup("own", DEFAULT, env=POD, kept="containertoken"),
    "a refused instance's role": Setup(
        "a-instance", f"{ROLE}credential_source=Ec2InstanceMetadata", env=INSTANCE, denied="instance"
    ),
    "a profile's endpoint": Setup("own", f"{DEFAULT}endpoint_url=URL", env=NO_ENDPOINT),
    "China": Setup("s3.cn-north-1.amazonaws.com.cn:443", f"{DEFAULT}region=cn-north-1", env=NO_ENDPOINT),
    "FIPS": Setup("s3-fips.us-east-1.amazonaws.com:443", DEFAULT, env={**NO_ENDPOINT, "AWS_USE_FIPS_ENDPOINT": "true"}),
}
MORE_SETUPS = {
    "a quoted name": Setup("own", f'[profile "my work"]\n{key("own")}', env={"AWS_DEFAULT_PROFILE": "my work"}),
    "a path with a tilde": Setup("own", DEFAULT, env={"AWS_CONFIG_FILE": "~/.aws/config"}),
    "a container without a token": Setup("container", env={"AWS_CONTAINER_CREDENTIALS_FULL_URI": "URL/container?id=1"}),
    "a pod": Setup("containertoken", env=POD),
    "an instance": Setup("instance", env=INSTANCE),
    "an instance beside a container": Setup("container", env={**CONTAINER, **INSTANCE}, kept="instance"),
    "a container's role": Setup("a-container", f"{ROLE}credential_source=EcsContainer", env=CONTAINER),
    "a refused key beside a role": Setup("a-own", f"{ROLE}source_profile=default", DEFAULT, denied="own"),
    "a web identity": Setup(
        "a-token",
        "[default]\nregion=eu-west-1",
        env={"AWS_ROLE_ARN": f"{ARN}/a", "AWS_WEB_IDENTITY_TOKEN_FILE": "HOME/token", "AWS_ENDPOINT_URL_STS": "URL"},
    ),
    "services": Setup("own", f"{DEFAULT}services=x\n[services x]\ns3 =\n  endpoint_url = URL", env=NO_ENDPOINT),
    "dual stack": Setup(
        "s3.dualstack.eu-west-1.amazonaws.com:443",
        f"{DEFAULT}region=eu-west-1\nuse_dualstack_endpoint=true\nendpoint_url=URL\nignore_configured_endpoint_urls=true",
        env=NO_ENDPOINT,
    ),
    "STS in China": Setup(
        "sts.cn-north-1.amazonaws.com.cn:443",
        f"{ROLE}web_identity_token_file=HOME/token",
        env={**NO_ENDPOINT, "AWS_DEFAULT_REGION": "cn-north-1"},
    ),
}


def enter(setup: Setup, aws: Aws, home: Path) -> None:
    """Writes the setup's files, and makes its variables the only ones of this process."""

    def filled(text: str) -> str:
        return text.replace("URL", aws.front.url).replace("HOME", str(home))

    logins = home / ".aws/sso/cache"
    logins.mkdir(parents=True)
    (logins / f"{hashlib.sha1(b'work').hexdigest()}.json").write_text(json.dumps({"accessToken": "login", "expiresAt": LATER}))
    (home / ".aws/config").write_text(filled(setup.config))
    (home / ".aws/credentials").write_text(setup.credentials)
    (home / "token").write_text("token")

    places = ("AWS_ENDPOINT_URL", "AWS_METADATA_ENDPOINT", "AWS_EC2_METADATA_SERVICE_ENDPOINT", "HTTP_PROXY", "HTTPS_PROXY")
    env = {"HOME": "HOME", "NO_PROXY": "127.0.0.1", "AWS_EC2_METADATA_DISABLED": "true", "AWS_MAX_ATTEMPTS": "1"}
    env |= dict.fromkeys(places, "URL") | setup.env
    os.environ.clear()
    os.environ.update({name: filled(value) for name, value in env.items() if value}, PATH=os.defpath)


def compare(context: Context, name: str, setup: Setup, tls: ssl.SSLContext | None = None) -> list[str]:
    """What is wrong with the broker in this setup."""
    aws = Aws(setup.denied, tls)
    home = context.work / re.sub(r"\W+", "-", name)
    enter(setup, aws, home)
    boto3 = subprocess.run([sys.executable, "-c", BOTO3], capture_output=True, text=True, timeout=60)
    assert set(aws.seen) == {setup.wanted}, f"{name}: boto3 has {aws.seen}: {boto3.stderr}"
    aws.seen.clear()

    # A broker tests its store before it is ready.
    with Broker(context.binary, home / "broker", ["lake.url=s3://lakes/lake"]) as broker:
        warns = "AWS's own tools would use" in broker.log_text()
    aws.front.stop()
    is_right = set(aws.seen) == {setup.kept or setup.wanted} and warns == bool(setup.kept)
    return [] if is_right else [f"{name}: {set(aws.seen)}, warns: {warns}"]


@pytest.mark.case("aws: keys and hosts are those of boto3, unless a setup has another identity that works")
@pytest.mark.release
@pytest.mark.limit(240)
def test_as_boto3(context: Context) -> None:
    setups = SETUPS | (MORE_SETUPS if context.full else {})
    expect([fault for name, setup in setups.items() for fault in compare(context, name, setup)], [])


@pytest.mark.case("aws: a private authority is trusted for S3 and STS")
@pytest.mark.needs("openssl")
def test_authority(context: Context) -> None:
    ca = Authority(context.work / "ca")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(ca.issue("aws"))
    setup = Setup("a-token", f"{ROLE}web_identity_token_file=HOME/token", env={"AWS_CA_BUNDLE": str(ca.certificate)})
    expect(compare(context, "trusted", setup, tls), [])

    enter(Setup("own", DEFAULT), Aws(tls=tls), context.work / "untrusted")
    with Broker(context.binary, context.work / "broker", ["lake.url=s3://lakes/lake"]) as broker:
        assert "AWS_CA_BUNDLE" in broker.lake_command("status")["store_error"]


@pytest.mark.case("aws: a credential_process runs again when its key expires")
def test_expiry(context: Context) -> None:
    aws = Aws()
    enter(Setup("first", "[default]\ncredential_process=cat 'HOME/key'"), aws, context.work)
    soon = datetime.now(UTC) + timedelta(seconds=3)
    (context.work / "key").write_text(json.dumps({**issued("first"), "Version": 1, "Expiration": soon.isoformat()}))
    with Broker(context.binary, context.work / "broker", ["lake.url=s3://lakes/lake"]) as broker:
        expect(set(aws.seen), {"first"})
        (context.work / "key").write_text(json.dumps({**issued("second"), "Version": 1}))
        # A key is used for at least a second.
        expired = max(soon, datetime.now(UTC)) + timedelta(seconds=1)
        wait_for("the first key expires", lambda: datetime.now(UTC) > expired)

        aws.seen.clear()
        create(broker.bootstrap, "t")
        expect(wait_for("a put", lambda: set(aws.seen)), {"second"})
        broker.kill()


@pytest.mark.case("aws: a REST catalog's overrides.uri is followed if it serves")
def test_overridden(context: Context) -> None:
    paths: list[str] = []

    def catalog(request: Request) -> Answer:
        paths.append(request.path)
        if request.path.endswith("/v1/config"):
            return as_json(200, {"overrides": {"uri": f"{front.url}/{request.path.split('/')[1]}-other/"}})
        return None if request.path.startswith("/away-other/") else as_json(200, {})

    front = Front(catalog)
    enter(Setup("own", DEFAULT), Aws(), context.work)
    for configured, used in (("here", "here-other"), ("away", "away")):
        paths.clear()
        settings = ["lake.url=s3://lakes/lake", f"lake.rest.url={front.url}/{configured}", "lake.rest.namespace=shop"]
        with Broker(context.binary, context.work / configured, settings) as broker:
            first = wait_for(lambda: f"a call: {paths}", lambda: next((path for path in paths if "/shop" in path), None))
            assert first.startswith(f"/{used}/v1/namespaces/"), paths
            broker.kill()
