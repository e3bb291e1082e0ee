"""Scripts have the results that Dovecot's `sieve-test` gives for the same message."""

import itertools
import re
import shutil
import smtplib
import subprocess
import tempfile
import uuid
from pathlib import Path

import pytest

import mail
import managesieve
from dev import Dev, people
from test_backup import queue

pytestmark = pytest.mark.long

USER, PASSWORD = "alice@example.org", "a password"
SENDER, RECIPIENT = "bounce-7@lists.example.net", "alice+news@example.org"
REQUIRE = (
    'require ["fileinto", "mailbox", "copy", "envelope", "body", "variables", "relational", "regex", "subaddress",'
    ' "date", "index", "imap4flags", "reject", "encoded-character", "comparator-i;ascii-numeric",'
    ' "mime", "foreverypart", "extracttext", "ihave"];\n'
)
MESSAGES = [
    'From: "Smith, Bob" (sales) <Bob@Example.NET>\nTo: alice+news@example.org, team: carol@example.org;\n'
    "Subject: [news] Offer 42\n of the week\nDate: Tue, 14 Nov 2023 23:13:20 -0130\nX-Score: 07\nX-Score: 12 points\n\n"
    "An invoice is due.\n",
    "From: =?utf-8?Q?B=C3=BCro?= <office@example.net>\nTo: undisclosed-recipients:;\nCc: a+b+c@x.example\n"
    "Subject: =?iso-8859-1?Q?Gr=FC=DFe?= *\nDate: 29 Feb 2024 00:00 GMT\nX-Score:\n"
    "MIME-Version: 1.0\nContent-Type: multipart/mixed; boundary=b\n\n"
    "prologue\n--b\nContent-Type: text/plain; charset=utf-8\n"
    "Content-Transfer-Encoding: base64\n\naW52b2ljZSBmw7xyIE1haQ==\n--b\nContent-Type: text/html\n\n<b>bold</b>\n"
    "--b\nContent-Type: message/rfc822\n\nSubject: inner\n\nattached\n--b--\n",
    "From: carol@example.net\nSubject:\nDate: never\nX-Score: high\n\n\n",
]
NUMERIC = ':comparator "i;ascii-numeric"'
# Not compared, because Dovecot 2.3 deviates from the RFCs: it matches "axxxe" with "a?e*", orders "[" before letters in
# i;ascii-casemap (RFC 4790 9.2), and has i;octet as the default comparator of `string` (RFC 5228 2.7.3).
TESTS = [
    *(
        f'header {comparator} {match} "subject" "{key}"'
        for comparator, (match, key) in itertools.product(
            ["", ':comparator "i;octet"'],
            [
                (":is", ""),
                (":is", "[news] offer 42 of the week"),
                (":contains", ""),
                (":contains", "OFFER"),
                (":contains", "Grüße"),
                (":matches", "*"),
                (":matches", "[N???]*?2*k"),
                (":matches", r"*\\*"),
                (":matches", "Gr??e ?"),
                (":matches", "Gr????e ?"),
                (":matches", "?*"),
                (":regex", "^[[]NEWS] .+ [0-9]{2}"),
                (":regex", "(ü|x)ß"),
                (':value "gt"', "@"),
            ],
        )
    ),
    *(
        f'header :{kind} "{operator}" {NUMERIC} "x-score" "{number}"'
        for (kind, number), operator in itertools.product(
            [("value", 7), ("count", 1)], ["gt", "ge", "lt", "le", "eq", "ne"]
        )
    ),
    *(
        f'{test} {part} :matches {names} "{key}"'
        for (test, names), (part, key) in itertools.product(
            [("address", '["from", "to", "cc"]'), ("envelope", '["from", "to"]')],
            [
                (":all", "bob@*.net"),
                (":all", "*Smith*"),
                (":localpart", "carol"),
                (":localpart", "alice"),
                (":domain", "*.example*"),
                (":user", "a"),
                (":user", "alice"),
                (":detail", "*"),
                (":detail", "b+c"),
            ],
        )
    ),
    *(
        f'date {zone} "date" "{part}" {values}'
        for zone, (part, values) in itertools.product(
            [":originalzone", ':zone "+0900"'],
            [
                ("date", '["2023-11-14", "2024-02-29"]'),
                ("hour", '["23", "09"]'),
                ("weekday", '"3"'),
                ("julian", '["60262", "60369"]'),
                ("zone", '["-0130", "+0000"]'),
                ("iso8601", '["2023-11-15T09:43:20+09:00", "2024-02-29T00:00:00Z"]'),
                ("time", '"09:43:20"'),
            ],
        )
    ),
    *(
        f'body {transform} :contains "{key}"'
        for transform, key in itertools.product(
            [":raw", ":text", ':content "text/html"', ':content "message"', ':content "multipart"'],
            ["invoice", "für", "<b>", "inner", "prologue"],
        )
    ),
    'header :index 2 :contains "x-score" "points"',
    'header :index 1 :last "x-score" "high"',
    'exists ["to", "date"]',
    f'address :count "eq" {NUMERIC} ["from", "to"] "3"',
    "size :over 100",
    "size :under 100",
    'mailboxexists "INBOX"',
    'not anyof (false, allof (true, exists "cc"))',
    'string "${hex:41}${unicode:df}${none}" "Aß"',
    f'string :count "eq" {NUMERIC} ["a", ""] "1"',
    'currentdate :value "ge" "year" "2024"',
    'header :mime :type "content-type" "multipart"',
    'header :mime :subtype "content-type" "html"',
    'header :mime :anychild :contenttype "content-type" "text/html"',
    'header :mime :anychild :param "charset" "content-type" "UTF-8"',
    f'header :mime :anychild :count "eq" {NUMERIC} "subject" "2"',
    'address :mime :anychild :localpart "from" "office"',
    'exists :mime :anychild "content-transfer-encoding"',
    'ihave ["copy", "mime"]',
    'anyof (ihave "variables", allof (ihave "unknown", unknown :tag 1))',
]
# Tests in one script, which may set at most 64 flags.
BATCH = 60
SCRIPTS = [
    'fileinto :create "a"; fileinto :create "a"; discard;',
    'fileinto :create :copy "a"; if exists "cc" { stop; } elsif exists "to" { discard; } else { keep; }',
    'addflag ["\\\\Seen b", "B"]; fileinto :create :copy "a"; removeflag "b"; addflag "c";',
    'setflag "v" "x y"; if hasflag :matches "v" "?" { keep :flags "${v} ${0}z"; }',
    'if header :matches "subject" "[*] * ?*" { set :upperfirst :lower "l" "${2}"; fileinto :create "${1}-${L}-${3}"; }',
    'if address :regex "from" "^([a-z]+)@(x)?(.*)net$" { set :length "n" "${3}é"; fileinto :create "${1}${2}${n}"; }',
    'set :quotewildcard "q" "*"; if header :matches "subject" "* ${q}" { reject "no"; }',
    'keep; reject "no";',
    # Not compared: Dovecot 2.3 fails at an inner loop in a part without children.
    'if exists "cc" { foreverypart :name "all" { foreverypart { if header :mime :subtype :matches "content-type" "*" {'
    ' addflag "${1}"; if string "${1}" "html" { break :name "all"; } } } addflag "next"; } }',
    'foreverypart { extracttext :first 4 :upper "t"; if string :matches "${t}" ["I*", "B*"] { addflag "${t}"; } }',
    'if ihave "unknown" { unknown (a, b) { c; } } elsif exists "cc" { discard; error "no"; } else { addflag "a"; }',
]
# Not compared: Dovecot accepts a reference to an unknown namespace, which RFC 5229 3 makes an error.
SYNTAX = [
    "keep",
    "Keep; # end",
    "if true {} else {} else {}",
    'if header "a" ["b",] {}',
    'if header :is :is "a" "b" {}',
    "if anyof () {}",
    "if not not true { /* ** */ }",
    "if size 1 {}",
    'redirect "Bob <b@example.net>";',
    'redirect "b";',
    'if header :regex "a" "(" {}',
    f'if header :contains {NUMERIC} "a" "1" {{}}',
    'set "1a" "";',
    'set :lower :upper "a" "";',
    'fileinto ["a"];',
    'keep; require "copy";',
    'vacation "a";',
    "reject text: # c\n..\n.\n;",
    'if envelope "x" "" {}',
    'if header :last "a" "" {}',
    'set "a" "${unicode:d800}";',
    "stop {}",
    "break;",
    'foreverypart { break :name "a"; }',
    'if header :anychild "a" "b" {}',
    'if not ihave "unknown" {} else { unknown; }',
    'if ihave "copy" { unknown; }',
    'if ihave "vacation" {} vacation "a";',
]


@pytest.fixture(scope="module")
def dev(tmp_path_factory):
    with Dev(tmp_path_factory.mktemp("sieve"), {"people.yaml": people(["alice"])}, nodes=1) as dev:
        mail.wait_for(lambda: dev.status()["formatLevel"] >= 7, within=60, what="the format level for scripts")
        yield dev


@pytest.fixture(scope="module")
def scripts(dev):
    with managesieve.login(dev.node(0)["managesieve"], USER, PASSWORD) as client:
        yield client


def dovecot(script, message):
    """The flags of each copy by folder, or "reject"; None if the script does not compile."""
    with tempfile.TemporaryDirectory() as home:
        shutil.chown(home, "nobody")
        files = {
            "script.sieve": script,
            "message": message,
            "conf": f"ssl = no\nmail_location = maildir:{home}/Maildir\n",
        }
        for name, text in files.items():
            Path(home, name).write_text(text)
            Path(home, name).chmod(0o644)
        command = ["sieve-test", "-c", "conf", "-f", SENDER, "-a", RECIPIENT, "script.sieve", "message"]
        done = subprocess.run(
            command,
            cwd=home,
            user="nobody",
            group="nogroup",
            extra_groups=[],
            capture_output=True,
            text=True,
            env={"HOME": home, "USER": "nobody", "PATH": "/usr/bin", "TZ": "UTC"},
            timeout=60,
        )
    if "failed to compile" in done.stderr:
        return None
    if "resolved with successful implicit keep" in done.stderr:
        return {"INBOX": set()}
    assert done.returncode == 0, done.stderr
    if "* reject message" in done.stdout:
        return "reject"
    copies = re.findall(r"\* store message in folder: (.*)\n((?:\s+\+ .*\n)*)", done.stdout)
    return {
        folder: set(" ".join(re.findall(r"add IMAP flags: (.*)", effects)).lower().split())
        for folder, effects in copies
    }


def results(dev, scripts, script):
    """Ours and Dovecot's, for each message."""
    scripts.ok('PUTSCRIPT "main"', script)
    scripts.ok('SETACTIVE "main"')
    messages = [f"X-Token: {uuid.uuid4().hex}\n{message}" for message in MESSAGES]
    rejected = []
    with smtplib.SMTP(*mail.split(dev.node(0)["smtp"]), timeout=60, local_hostname="client.test.example") as client:
        for message in messages:
            try:
                client.sendmail(SENDER, RECIPIENT, message.replace("\n", "\r\n").encode())
            except smtplib.SMTPDataError as refusal:
                assert refusal.args == (550, b"5.7.1 no")
                rejected.append(message)
    mail.wait_for(lambda: queue(dev) == [], what="an empty queue")
    folders = mail.contents(mail.login(dev.node(0)["imaps"], USER, PASSWORD))
    for message in messages:
        copies = {
            folder: {flag.decode().lower() for flag in flags}
            for folder, (_, stored) in folders.items()
            for flags, _, octets in stored.values()
            if message.split("\n")[0].encode() in octets
        }
        yield "reject" if message in rejected else copies, dovecot(script, message)


@pytest.mark.parametrize("first", range(0, len(TESTS), BATCH))
def test_the_same_tests_are_true(dev, scripts, first):
    """The flag tN stands for TESTS[N]."""
    rules = [f'if {test} {{ addflag "t{number}"; }}\n' for number, test in enumerate(TESTS)]
    differences = [
        (number, TESTS[int(flag[1:])], flag in ours["INBOX"])
        for number, (ours, theirs) in enumerate(results(dev, scripts, REQUIRE + "".join(rules[first : first + BATCH])))
        for flag in ours["INBOX"] ^ theirs["INBOX"]
    ]
    assert not differences, "\n".join(map(str, differences))


@pytest.mark.parametrize("script", SCRIPTS)
def test_the_same_actions_are_taken(dev, scripts, script):
    ours, theirs = zip(*results(dev, scripts, REQUIRE + script), strict=True)
    assert ours == theirs


def test_the_same_scripts_compile(scripts):
    ours = {text: scripts.command("CHECKSCRIPT", REQUIRE + text)[0].startswith("OK") for text in SYNTAX}
    assert ours == {text: dovecot(REQUIRE + text, MESSAGES[0]) is not None for text in SYNTAX}
