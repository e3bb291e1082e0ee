"""The time until an inbox's first page is in the browser: the webmail beside Roundcube on Dovecot, in one Chromium.

The clock runs from the start of the navigation until ten rows exist. The user is signed in, and the browser's cache is
off, so each load fetches all scripts and styles. The first load comes before the servers have indexed the mail, and the
others after. Roundcube runs on PHP's own web server without TLS, with its default settings."""

import argparse
import json
import os
import pwd
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

from bench import PASSWORD, Dev, Dovecot, people
from comparison import self_signed

# bench puts tests/e2e first on the path.
# isort: split
import portal
from roundcube import Roundcube, User
from webmail_samples import append_many, numbered

SMALL = 100
MAX_GROWTH, MAX_SHARE_OF_ROUNDCUBE, MAX_KIB = 2, 0.5, 120
OUR_ROWS, THEIR_ROWS = ".rows .row-subject", "#messagelist span.subject a"
STOPWATCH = f"""
new MutationObserver((_, observer) => {{
  const rows = document.querySelectorAll("{OUR_ROWS}, {THEIR_ROWS}");
  if (rows.length < 10) return;
  window.firstPage = {{ms: performance.now(), subject: rows[0].textContent.trim()}};
  observer.disconnect();
}}).observe(document, {{childList: true, subtree: true}});
"""
BYTES = "return performance.getEntries().reduce((sum, entry) => sum + (entry.encodedBodySize ?? 0), 0)"

Figures = dict[int, dict[str, float]]


def name(messages: int) -> str:
    return f"user{messages}"


def measure(browser: User, url: str, messages: int, repeats: int) -> dict[str, float]:
    times = []
    for _ in range(1 + repeats):
        browser.open("about:blank")
        browser.open(url)
        browser.wait("return window.firstPage")
        shown = browser.driver.execute_script("return window.firstPage")
        assert shown["subject"] == f"Report {messages}", shown
        times.append(shown["ms"])
        browser.wait("return !document.body.innerText.includes('Loading older mail')")
    kib = browser.driver.execute_script(BYTES) / 1024
    return {"first_ms": times[0], "again_ms": statistics.median(times[1:]), "kib": kib}


def quorumail(browser: User, directory: Path, sizes: list[int], nodes: int, repeats: int) -> Figures:
    figures = {}
    with Dev(directory, {"people.yaml": people(list(map(name, sizes)), password=PASSWORD)}, nodes=nodes) as dev:
        portal.wait_for_level(dev)
        browser.url = portal.url(dev)
        for messages in sizes:
            address = f"{name(messages)}@example.org"
            append_many(dev.node(0)["imaps"], address, "INBOX", messages, PASSWORD)
            browser.driver.execute_cdp_cmd("Network.clearBrowserCookies", {})
            portal.sign_in(browser, address, PASSWORD)
            figures[messages] = measure(browser, "/mail/", messages, repeats)
        browser.open("about:blank")
    return figures


def write_maildir(home: Path, messages: int) -> None:
    """Much faster than appending, which syncs each file."""
    for part in ("cur", "new", "tmp"):
        (home / "Maildir" / part).mkdir(parents=True)
    for number in range(1, messages + 1):
        raw, arrived = numbered(number, f"{home.name}@example.org")
        path = home / "Maildir" / "cur" / f"{arrived}.M{number}.bench,S={len(raw)},W={len(raw)}:2,"
        path.write_bytes(raw)
        os.utime(path, (arrived, arrived))
    owner = pwd.getpwnam("nobody")
    subprocess.run(["chown", "-R", f"{owner.pw_uid}:{owner.pw_gid}", home], check=True)


def roundcube(browser: User, directory: Path, sizes: list[int], repeats: int) -> Figures:
    (directory / "php").mkdir(parents=True)
    dovecot = Dovecot(directory / "dovecot", list(map(name, sizes)), PASSWORD, certificate=self_signed(directory))
    for messages in sizes:
        write_maildir(dovecot.base / "mail" / name(messages), messages)
    imaps = f"127.0.0.1:{dovecot.imaps}"
    figures = {}
    # Reading mail uses neither submission nor ManageSieve.
    with dovecot, Roundcube(directory / "php", {"imaps": imaps, "submission": imaps, "managesieve": imaps}) as server:
        browser.url = server.url
        for messages in sizes:
            browser.driver.execute_cdp_cmd("Network.clearBrowserCookies", {})
            # Not to the inbox, or Dovecot would index it before the first load.
            browser.log_in(f"{name(messages)}@example.org", PASSWORD, "/?_task=settings")
            assert "_task=settings" in browser.driver.current_url
            figures[messages] = measure(browser, "/?_task=mail&_mbox=INBOX", messages, repeats)
    return figures


def report(ours: Figures, theirs: Figures, large: int) -> None:
    print(f"\n{'first page':26}{'first load, ms':>16}{'repeated, ms':>14}{'KiB':>8}")
    for title, figures in [("Quorumail", ours), ("Roundcube", theirs)]:
        for messages, each in figures.items():
            times = f"{each['first_ms']:>16,.0f}{each['again_ms']:>14,.0f}{each['kib']:>8,.0f}"
            print(f"{f'{title}, {messages:,}':26}{times}")
    time = ours[large]["again_ms"]
    goals = [(f"time at {large:,} / time at {SMALL}", time / ours[SMALL]["again_ms"], MAX_GROWTH)]
    if theirs:
        goals.append((f"time at {large:,} / Roundcube's", time / theirs[large]["again_ms"], MAX_SHARE_OF_ROUNDCUBE))
        first = ours[large]["first_ms"] / theirs[large]["first_ms"]
        goals.append(("the same for the first load", first, MAX_SHARE_OF_ROUNDCUBE))
    goals.append(("KiB of the first load", ours[large]["kib"], MAX_KIB))
    print()
    for title, value, goal in goals:
        print(f"{title:36}{value:>8.2f}   goal {goal:g}: {'met' if value <= goal else 'missed'}")
    print("\n" + json.dumps({"Quorumail": ours, "Roundcube": theirs}))


def main() -> None:
    options = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    options.add_argument("--messages", type=int, default=100_000, help="size of the large inbox")
    options.add_argument("--nodes", type=int, choices=[1, 3, 5], default=3, help="cluster size")
    options.add_argument("--repeats", type=int, default=9, help="loads after the first")
    options.add_argument("--alone", action="store_true", help="leave Roundcube out")
    arguments = options.parse_args()
    if arguments.messages <= SMALL or arguments.repeats < 1:
        sys.exit(f"--messages must be more than {SMALL}, and --repeats at least 1")
    sizes = [SMALL, arguments.messages]
    print(f"measuring inboxes of {SMALL} and {arguments.messages:,} messages of 2 KiB ...", flush=True)
    with tempfile.TemporaryDirectory(prefix="bench-") as directory, User("") as browser:
        browser.driver.execute_cdp_cmd("Page.addScriptToEvaluateOnNewDocument", {"source": STOPWATCH})
        browser.driver.execute_cdp_cmd("Network.enable", {})
        browser.driver.execute_cdp_cmd("Network.setCacheDisabled", {"cacheDisabled": True})
        ours = quorumail(browser, Path(directory) / "quorumail", sizes, arguments.nodes, arguments.repeats)
        theirs = {} if arguments.alone else roundcube(browser, Path(directory) / "other", sizes, arguments.repeats)
    report(ours, theirs, arguments.messages)


if __name__ == "__main__":
    main()
