"""Links between the Markdown pages resolve, the source names only pages that exist, and the index leads to all.

Each claim of the security questionnaire names tests that exist, and the README of tests/e2e lists all its modules.
"""

import os
import re
from collections import Counter
from fnmatch import fnmatchcase
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
SOURCE_DIRECTORIES = ["charts", "crds", "docs", "mailnode", "manifests", "operator", "tests"]
TEXT_SUFFIXES = {"", ".go", ".html", ".js", ".lua", ".md", ".mk", ".proto", ".py", ".rs", ".sh", ".txt", ".yaml"}


def text_files():
    paths = list(ROOT.iterdir())
    for top in SOURCE_DIRECTORIES:
        for directory, children, names in os.walk(ROOT / top):
            children[:] = [name for name in children if name not in {"node_modules", "target", "vendor"}]
            paths += [Path(directory, name) for name in names]
    return [path for path in paths if path.suffix in TEXT_SUFFIXES and path.is_file()]


def without_unit_tests(source):
    """Rust unit tests use invented page names as input."""
    return source.read_text(errors="replace").partition("\nmod tests {")[0]


def prose(page):
    return re.sub(r"(?ms)^ *```.*?^ *```", "", page.read_text())


def anchors(page):
    """The anchors that GitHub gives the headings. A repeated heading gets -1, -2 and so on."""
    headings = re.findall(r"(?m)^#+ (.*)", prose(page))
    slugs = Counter(re.sub(r"\]\(.*?\)|[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings)
    return {f"{slug}-{repeat}" if repeat else slug for slug, count in slugs.items() for repeat in range(count)}


def links(page):
    """Each relative link as written, with its file and anchor."""
    for link in re.findall(r"\]\((?!\w+:)([^)\s]+)\)", re.sub(r"`[^`]*`", "", prose(page))):
        path, _, anchor = link.partition("#")
        yield link, (page.parent / path).resolve() if path else page, anchor


def resolves(path, anchor):
    return path.exists() and (not anchor or path.suffix != ".md" or anchor in anchors(path))


def broken_links(page):
    return [link for link, path, anchor in links(page) if not resolves(path, anchor)]


def test_relative_links_and_their_anchors_resolve():
    assert [(page, link) for page in text_files() if page.suffix == ".md" for link in broken_links(page)] == []


def test_pages_named_in_the_source_exist():
    missing = [
        (source, name, anchor)
        for source in text_files()
        for name, anchor in re.findall(r"\bdocs/([\w/-]+\.md)(?:#([\w-]+))?", without_unit_tests(source))
        if not resolves(DOCS / name, anchor)
    ]
    assert missing == []


def test_every_page_is_in_the_index_or_in_a_directory_that_it_links_to():
    listed = {path for _, path, _ in links(DOCS / "README.md")} | {DOCS / "README.md"}
    assert [page for page in DOCS.rglob("*.md") if not {page, page.parent} & listed] == []


def unlisted_files_and_unused_names(text, files):
    """Compares the files with the names and globs of Python modules in the text."""
    names = re.findall(r"`([\w*]+\.py)`", text)
    unlisted = [file for file in files if not any(fnmatchcase(file, name) for name in names)]
    unused = [name for name in names if not any(fnmatchcase(file, name) for file in files)]
    return unlisted, unused


def test_the_readme_of_the_end_to_end_tests_lists_every_module_and_only_those_that_exist():
    directory = ROOT / "tests" / "e2e"
    files = sorted(path.name for path in directory.glob("*.py"))
    assert unlisted_files_and_unused_names((directory / "README.md").read_text(), files) == ([], [])


def test_an_unlisted_module_and_a_name_without_a_file_are_reported():
    text = "| `a.py`, `test_b*.py` | `gone.py`, `gone_*.py` |\n"
    files = ["a.py", "new.py", "test_b.py", "test_b_c.py"]
    assert unlisted_files_and_unused_names(text, files) == (["new.py"], ["gone.py", "gone_*.py"])


def defined_tests():
    pattern = r"(?m)^def (test_\w+)\(|#\[(?:tokio::)?test\b.*\]\s+(?:#.*\s+)*(?:async )?fn (\w+)\("
    sources = [path for path in text_files() if path.suffix in {".py", ".rs"}]
    return {"".join(name) for source in sources for name in re.findall(pattern, source.read_text())}


def unproven_claims(text, tests):
    """The table rows without a default or without existing tests. What Quorumail never does needs no test."""
    for row in re.findall(r"(?m)^\| (?!Claim \|)(.*) \|$", text):
        claim, default, proof = row.split(" | ")
        names = set(re.findall(r"`(\w+)`", proof))
        if default not in {"Yes", "No", "Never"} or names - tests or not (names or default == "Never"):
            yield claim


def test_each_claim_of_the_security_questionnaire_has_a_default_and_tests_that_exist():
    text = (DOCS / "security-questionnaire.md").read_text()
    assert list(unproven_claims(text, defined_tests())) == []
    assert list(unproven_claims(text, set()))


def test_a_claim_without_a_default_or_with_an_unknown_test_is_reported():
    rows = ["a | Yes | `known`", "b | Never | none", "c | Yes | `known`, `gone`", "d | No | none", "e | Soon | `known`"]
    assert list(unproven_claims("".join(f"| {row} |\n" for row in rows), {"known"})) == ["c", "d", "e"]


def test_a_missing_file_or_heading_is_reported_and_code_is_ignored(tmp_path):
    page = tmp_path / "page.md"
    page.write_text(
        "# A `b`, c\n# A b c\n```\n# Comment [x](fenced.md)\n```\n`[x](code.md)` [x](https://example.org)\n"
        "[x](#a-b-c) [x](page.md#a-b-c-1) [two\nlines](gone.md) [`x`](#comment) [x](page.md#a-b-c-2)\n"
    )
    assert broken_links(page) == ["gone.md", "#comment", "page.md#a-b-c-2"]
