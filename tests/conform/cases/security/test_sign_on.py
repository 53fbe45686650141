"""Chromium logs in to the console by single sign-on, stays while the issuer renews that, and logs out."""

import re
from urllib.parse import parse_qs, urlsplit

import pytest

from cases.security.issuers import PERSON, Issuer, keycloak, mock, trusting
from cases.support.broker import wait_for
from cases.support.browser import NEEDS, Browser, Console, browser
from cases.support.context import Context
from cases.support.secured import Secured, url

SIGN_ON = "Use single sign-on"


def at_login(s: Secured, issuer: Issuer, chromium: Browser) -> Console:
    """A link to the list of topics, of which the person may see one."""
    s.create("orders", "wages")
    s.allow(("READ", "TOPIC", "orders"), user=PERSON)
    c = chromium.console(s.brokers[0], "topics", "https")
    c.allow(f"a request to {re.escape(issuer.url.split('/realms')[0])}")
    # A page's own polls may be the first to meet the end of a session.
    c.allow("status of 401")
    c.says(SIGN_ON)
    return c


def check_signed_on(c: Console) -> None:
    c.says(f"User:{PERSON}")
    c.lists("Topics", [0], [["orders"]])
    assert c.page.url == f"{c.origin}/#/topics"


def log_out(c: Console) -> None:
    c.click("Log out")
    c.says(SIGN_ON)
    assert not [cookie for cookie in c.page.context.cookies() if cookie["name"].startswith("lipno")]


def session_of(c: Console) -> str:
    (value,) = (cookie["value"] for cookie in c.page.context.cookies() if re.fullmatch(r"lipno_[^_]+", cookie["name"]))
    return str(value)


def wait_renewed(c: Console) -> None:
    before = session_of(c)
    wait_for("a renewed session", lambda: session_of(c) != before)
    check_signed_on(c)


@pytest.mark.case("tokens: single sign-on to the console")
@pytest.mark.needs("openssl", *NEEDS)
@pytest.mark.limit(240)
def test_mock(context: Context) -> None:
    with (
        mock(context, lifetime=2) as issuer,
        trusting(context, issuer, *issuer.console_settings(), "sasl.oauthbearer.clock.skew.seconds=8") as s,
        browser(context) as chromium,
    ):
        c = at_login(s, issuer, chromium)
        c.inspect("login")
        issuer.person = None
        issuer.apply()
        c.click(SIGN_ON)
        c.says("access_denied")

        issuer.person = PERSON
        issuer.apply()
        c.click(SIGN_ON)
        check_signed_on(c)
        wait_renewed(c)

        # A proxy before the console passes its own token on.
        c.page.set_extra_http_headers({"Authorization": f"Bearer {issuer.signed(aud='proxy')}"})
        c.page.reload()
        check_signed_on(c)
        c.page.set_extra_http_headers({})
        log_out(c)

        check_code_needs_its_browser(c, chromium.console(s.brokers[0], "", "https"))

        c.click(SIGN_ON)
        check_signed_on(c)
        issuer.person = None
        issuer.apply()
        c.says(SIGN_ON)


def check_code_needs_its_browser(c: Console, other: Console) -> None:
    session = f"{c.origin}/console/v1/session"
    departure = c.page.request.post(session, data={"redirect_uri": f"{c.origin}/"}).json()["url"]
    back = c.page.request.get(departure, max_redirects=0).headers["location"]
    answer = {name: value for name, (value,) in parse_qs(urlsplit(back).query).items()}

    assert other.page.request.post(session, data=answer).status == 401
    assert c.page.request.post(session, data=answer | {"state": "other"}).status == 401


@pytest.mark.case("tokens: single sign-on with Keycloak")
@pytest.mark.needs("openssl", "keycloak", *NEEDS)
@pytest.mark.limit(400)
@pytest.mark.full
def test_keycloak(context: Context) -> None:
    with (
        keycloak(context) as issuer,
        trusting(context, issuer, *issuer.console_settings()) as s,
        browser(context) as chromium,
    ):
        issuer.administer("PUT", "/clients/console", {"clientId": "console", "redirectUris": [url(s.brokers[0], "/")]})
        c = at_login(s, issuer, chromium)
        c.click(SIGN_ON)
        c.page.fill("#username", PERSON)
        c.page.fill("#password", issuer.password)
        c.page.click("#kc-login")
        check_signed_on(c)
        wait_renewed(c)
        wait_renewed(c)
        log_out(c)

        # Keycloak still knows the person, until its administrator ends the session.
        c.click(SIGN_ON)
        check_signed_on(c)
        issuer.administer("POST", "/logout-all")
        c.says(SIGN_ON)
