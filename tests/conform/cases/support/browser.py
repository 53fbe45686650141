"""Chromium with a console, used as a person uses it: by what the page calls things.

Invariant: whatever the browser logs as an error or a warning fails the case, and so does a request to another address.
"""

import contextlib
import json
import re
import shutil
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from playwright.sync_api import Locator, Page, expect, sync_playwright

from cases.support.broker import Broker, wait_for
from cases.support.context import Context

NEEDS = ["chromium", "node"]
WAIT_MS = 60_000


def call(broker: Broker, method: str, path: str, body: object = None, headers: dict[str, str] | None = None) -> tuple[int, Any]:
    """Status and JSON of a call of the console's interface, without a browser or TLS."""
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(f"http://{broker.http}/console/v1/{path}", data, headers or {}, method=method)
    try:
        with urllib.request.urlopen(request, timeout=60) as answer:
            return answer.status, json.load(answer)
    except urllib.error.HTTPError as refusal:
        return refusal.code, json.loads(refusal.read() or "null")


def get(broker: Broker, path: str) -> Any:
    status, answer = call(broker, "GET", path)
    assert status == 200, (path, status, answer)
    return answer


class Console:
    """One tab, with cookies of its own."""

    def __init__(self, context: Context, page: Page, origin: str) -> None:
        self.context, self.page, self.origin = context, page, origin
        self.logged: list[str] = []
        self.allowed: list[str] = []
        page.set_default_timeout(WAIT_MS)
        page.on("console", lambda m: self.log(f"{m.text} {m.location['url']}") if m.type in ("error", "warning") else None)
        page.on("pageerror", lambda e: self.log(f"{e.message} {e.stack}"))
        page.on("dialog", lambda d: self.log(f"a script has opened a dialog: {d.message}"))
        page.on(
            "request", lambda r: None if r.url.removeprefix("blob:").startswith(origin) else self.log(f"a request to {r.url}")
        )

    def log(self, line: str) -> None:
        if not any(re.search(pattern, line) for pattern in self.allowed):
            self.logged.append(line)

    def allow(self, pattern: str) -> None:
        """Calls are meant to fail, and the browser logs each that does, with its URL."""
        self.allowed.append(pattern)

    def open(self, view: str = "") -> None:
        self.page.goto(f"{self.origin}/#/{view}")

    def log_in(self, user: str, password: str) -> None:
        self.fill(User=user, Password=password)
        self.click("Log in")

    def within(self) -> Locator:
        """The open dialog, or else the page."""
        return self.page.locator("dialog[open], body:not(:has(dialog[open]))")

    def click(self, name: str) -> None:
        """A button or a link; the first if there are several."""
        here = self.within()
        here.get_by_role("button", name=name, exact=True).or_(here.get_by_role("link", name=name, exact=True)).first.click()

    def offers(self, button: str) -> bool:
        return bool(self.page.get_by_role("button", name=button, exact=True).count())

    def fill(self, **fields: str) -> None:
        """Fields by the start of their label, in which `_` is a space."""
        for label, value in fields.items():
            named = self.page.locator("span", has_text=re.compile(f"^{label.replace('_', ' ')}\\b"))
            control = self.within().locator("label").filter(has=named).first.locator("input, textarea, select")
            if control.evaluate("e => e.tagName") == "SELECT":
                control.select_option(label=value)
            else:
                control.fill(value)

    def submit(self, confirm: str | None = None) -> None:
        """Makes the change of the open dialog. If it destroys something, nothing but the name lets it."""
        button = self.page.locator("dialog[open] footer button").last
        if confirm is not None:
            self.fill(Type=confirm + "x")
            expect(button).to_be_disabled()
            self.fill(Type=confirm)
        button.click()
        expect(self.page.locator("dialog[open]")).to_have_count(0, timeout=WAIT_MS)

    def do(self, button: str, confirm: str | None = None, **fields: str) -> None:
        self.click(button)
        self.page.locator("dialog[open]").wait_for()
        self.fill(**fields)
        self.submit(confirm)

    def says(self, text: str | re.Pattern[str]) -> None:
        expect(self.within()).to_contain_text(text, timeout=WAIT_MS)

    def stops_saying(self, text: str) -> None:
        expect(self.within()).not_to_contain_text(text, timeout=WAIT_MS)

    def rows(self, label: str) -> list[list[str]]:
        """The cells of a table; none if the page has no such table."""
        table = self.page.locator(f'table[aria-label="{label}"] > tbody > tr')
        return list(table.evaluate_all("rows => rows.map(row => [...row.cells].map(cell => cell.textContent.trim()))"))

    def lists(self, label: str, columns: list[int], wanted: list[list[str]]) -> None:
        """Waits until these columns of a table are as wanted."""

        def shown() -> list[list[str]]:
            return [[row[n] for n in columns] for row in self.rows(label)]

        wait_for(lambda: f"{label}: {shown()} in place of {wanted}", lambda: shown() == wanted)

    def download(self, button: str) -> bytes:
        with self.page.expect_download() as begun:
            self.click(button)
        return Path(begun.value.path()).read_bytes()

    def inspect(self, name: str) -> None:
        """Fails if axe finds a serious fault in the light or the dark theme, or if the page is too wide for a phone.

        With --full, the case's folder gets pictures."""
        expect(self.page.locator(".loading")).to_have_count(0, timeout=WAIT_MS)
        if not self.page.evaluate("'axe' in window"):
            self.page.evaluate((Path(self.context.values["browser_tools"]) / "node_modules/axe-core/axe.min.js").read_text())
        size = self.page.viewport_size
        # The themes differ only in colours.
        for theme, width, rules in [("dark", 390, {"runOnly": ["color-contrast"]}), ("light", size["width"], {})]:
            self.page.emulate_media(color_scheme=theme)
            self.page.set_viewport_size({**size, "width": width})
            found = self.page.evaluate("o => axe.run(document, o)", {**rules, "resultTypes": ["violations"], "preload": False})
            serious = [v for v in found["violations"] if v["impact"] in ("serious", "critical")]
            assert not serious, (
                name,
                theme,
                [(v["id"], v["nodes"][0]["html"], v["nodes"][0]["failureSummary"]) for v in serious],
            )
            assert self.page.evaluate("document.documentElement.scrollWidth <= innerWidth"), f"{name} is wider than {width}"
            if self.context.full:
                self.page.screenshot(path=self.context.work / f"{name}-{theme}.png", full_page=True)


class Browser:
    def __init__(self, context: Context, chromium: Any) -> None:
        self.context, self.chromium = context, chromium
        self.consoles: list[Console] = []

    def console(self, broker: Broker, view: str = "", scheme: str = "http", **options: Any) -> Console:
        # The certificates are of the case's own authority.
        usual = {"viewport": {"width": 1360, "height": 860}, "ignore_https_errors": True, "timezone_id": "Europe/Prague"}
        page = self.chromium.new_context(**usual | options).new_page()
        self.consoles.append(Console(self.context, page, f"{scheme}://{broker.http}"))
        self.consoles[-1].open(view)
        return self.consoles[-1]


@contextlib.contextmanager
def browser(context: Context) -> Iterator[Browser]:
    with sync_playwright() as playwright:
        b = Browser(context, playwright.chromium.launch(executable_path=shutil.which("chromium"), args=["--disable-gpu"]))
        try:
            yield b
        except BaseException:
            for n, c in enumerate(c for c in b.consoles if not c.page.is_closed()):
                print(c.page.url, *c.logged, c.page.inner_text("body")[:3000], sep="\n")
                c.page.screenshot(path=context.work / f"failed-{n}.png")
            raise
        logged = [line for c in b.consoles for line in c.logged]
        assert not logged, f"the browser has logged: {logged[:5]}"
