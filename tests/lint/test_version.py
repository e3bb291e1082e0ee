"""The version lint finds what it is meant to find."""

import tomllib

import pytest

import version

RELEASED = '"0.9.0" = { level = 3, commit = "abc" }\n'


def problems(root, current="0.9.0", level=3, added="", chart=None, note="", tag=None, table=None):
    rows = version.upgrade_rows(tomllib.loads(RELEASED + added))
    files = {
        version.UPGRADE_GUIDE: "\n".join(rows) if table is None else table,
        "Cargo.toml": f'[workspace.package]\nversion = "{current}"\n',
        "releases.toml": RELEASED + added,
        "CHANGELOG.md": f"## {current} {note}\n",
        "charts/quorumail/Chart.yaml": f'version: {current}\nappVersion: "{chart or current}"\n',
        version.LEVELS: f"const NEW: u32 = {level};\nconst KNOWN_LEVELS: RangeInclusive<u32> = 1..=NEW;\n",
    }
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    return list(version.problems(root, tag))


def test_a_new_level_passes_with_a_new_minor_version(tmp_path):
    assert problems(tmp_path, "0.10.0", 4, '"0.10.0" = { level = 4 }', tag="v0.10.0") == []


@pytest.mark.parametrize(("level", "table", "is_true"), [
    (4, "| 0.9.0 | rises from 3 to 4 | during the update, or with `keepRollback` |", True),
    (3, "| 0.9.0 | stays at 3 | at any time |", True),
    (4, "| 0.9.0 | stays at 3 | at any time |", False),
    (4, "| 0.9.0 | rises from 3 to 4 | at any time |", False),
    (4, "", False),
])
def test_the_upgrade_guide_promises_only_rollbacks_that_exist(tmp_path, level, table, is_true):
    found = problems(tmp_path, "0.10.0", level, f'"0.10.0" = {{ level = {level} }}', table=table)
    assert [version.UPGRADE_GUIDE in problem for problem in found] == ([] if is_true else [True])


@pytest.mark.parametrize(("change", "message"), [
    ({"level": 4}, "the format level is 4"),
    ({"current": "0.9.1", "level": 4, "added": '"0.9.1" = { level = 4 }'}, "raise the minor version"),
    ({"current": "0.8.0", "added": '"0.8.0" = { level = 3 }'}, "must be higher"),
    ({"current": "0.10.0"}, "releases.toml must end with"),
    ({"chart": "0.8.0"}, "Chart.yaml names another version"),
    ({"tag": "v0.9.1"}, "needs v0.9.0"),
    ({"tag": "v0.9.0", "note": "(unreleased)"}, "give it a date"),
])
def test_a_mismatch_is_reported(tmp_path, change, message):
    [problem] = problems(tmp_path, **change)
    assert message in problem


def test_a_marker_of_a_released_format_is_no_copy_of_the_version(tmp_path):
    assert problems(tmp_path) == []
    (tmp_path / "README.md").write_text("`needs-quorumail-0.4.0`, dist/quorumail-0.4.0.tgz")
    [(_, corrected)] = version.stale_copies(tmp_path)
    assert corrected == "`needs-quorumail-0.4.0`, dist/quorumail-0.9.0.tgz"
