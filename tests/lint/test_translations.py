"""Each paragraph of a `translate!` in the source has its translations, with the same placeholders."""

import functools
import json
import re
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
FILES = sorted((ROOT / "mailnode/base/locale/translations").glob("*.json"))
CALL = re.compile(r'\btranslate!\(\s*[\w.:()]+,\s*"((?:[^"\\]|\\.)*)"', re.DOTALL)
PLACEHOLDER = re.compile(r"\{\w*\}")
ESCAPES = {"n": "\n", '"': '"', "\\": "\\"}
# What users must type, in any language.
COMMANDS = re.compile(r"\b(approve|refuse)(?= as the first| to reject)|^ *(\w+(?: \w+)?) {3}(?! *\{)", re.MULTILINE)


@functools.cache
def paragraphs():
    found = set()
    for path in [*(ROOT / "mailnode").rglob("*.rs"), *(ROOT / "operator").rglob("*.rs")]:
        for literal in CALL.findall(path.read_text()):
            text = re.sub(r"\\(.)", lambda escape: ESCAPES[escape[1]], re.sub(r"\\\n\s*", "", literal))
            found.update(paragraph.strip() for paragraph in text.split("\n\n"))
    return {paragraph for paragraph in found if re.search("[A-Za-z]", PLACEHOLDER.sub("", paragraph))}


@pytest.mark.parametrize("file", FILES, ids=lambda file: file.stem)
def test_a_language_has_exactly_the_paragraphs_of_the_source(file):
    mail, wanted = json.loads(file.read_text())["mail"], paragraphs()
    assert sorted(wanted - mail.keys()) == [], "missing"
    assert sorted(mail.keys() - wanted) == [], "unused"
    for english, translated in mail.items():
        assert translated.strip(), english
        assert set(PLACEHOLDER.findall(english)) == set(PLACEHOLDER.findall(translated)), translated
        for command in COMMANDS.finditer(english):
            assert (command[1] or command[2]) in translated, translated
