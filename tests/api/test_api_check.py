"""The API check accepts items that moved to another crate, and still finds what broke in them."""

import subprocess

import pytest

import api_check

ITEMS = """
mod private {
    #[derive(Clone)] pub struct Record { pub id: u32 }
    impl Record { pub fn check(&self) {} }
}
pub use private::Record;
#[non_exhaustive] pub struct Growing { pub size: u32 }
pub mod kinds { pub enum Kind { Plain, Pair(u8, u8) } }
pub trait Store { fn get(&self); }
pub fn open() {}
pub const LIMIT: u32 = 1;
"""


def write(root, version, **crates):
    (root / "Cargo.toml").write_text(
        f'[workspace]\nresolver = "3"\nmembers = {list(crates)}\n[workspace.package]\nversion = "{version}"\n')
    for name, source in crates.items():
        (root / name / "src").mkdir(parents=True, exist_ok=True)
        (root / name / "src/lib.rs").write_text(source)
        dependency = 'low.path = "../low"' if "low::" in source else ""
        (root / name / "Cargo.toml").write_text(
            f'[package]\nname = "{name}"\nversion.workspace = true\nedition = "2024"\n[dependencies]\n{dependency}\n')


@pytest.fixture
def released(tmp_path):
    """The arguments of a check against a release with one crate."""
    write(tmp_path, "0.1.0", high=ITEMS)
    subprocess.run(["git", "init", "--quiet"], cwd=tmp_path, check=True)
    subprocess.run(["git", "add", "."], cwd=tmp_path, check=True)
    tree = subprocess.check_output(["git", "write-tree"], cwd=tmp_path, text=True).strip()
    return tmp_path, tree, tmp_path / "target"


@pytest.mark.parametrize("names", ["*", "{Record, Growing, kinds, Store, open, LIMIT}"])
def test_items_may_move_if_they_are_reexported(released, tmp_path, names):
    write(tmp_path, "0.3.0", high=f"pub use low::{names}; pub fn added() {{}}", low=ITEMS)
    assert api_check.check(*released) == 0


def test_breaks_in_moved_items_fail_although_the_version_permits_them(released, tmp_path, capfd):
    breaks = {
        "constructible_struct_adds_field": ("pub id: u32", "pub id: u32, pub more: u32"),
        "derive_trait_impl_removed": ("#[derive(Clone)]", ""),
        "enum_variant_added": ("Plain,", "Plain, More,"),
        "function_parameter_count_changed": ("open()", "open(_: u8)"),
        "inherent_method_missing": ("check", "verify"),
        "trait_method_added": ("fn get(&self);", "fn get(&self); fn put(&self);"),
    }
    source = ITEMS
    for old, new in breaks.values():
        source = source.replace(old, new)
    write(tmp_path, "0.3.0", high="pub use low::{Record, Growing, kinds, Store, open};", low=source)
    assert api_check.check(*released) != 0
    report = capfd.readouterr().out
    assert [lint for lint in [*breaks, "pub_module_level_const_missing"] if lint not in report] == []


@pytest.mark.parametrize(("struct", "is_accepted"), [("Growing", True), ("Record", False)])
def test_only_a_non_exhaustive_struct_may_gain_a_field(released, tmp_path, struct, is_accepted):
    write(tmp_path, "0.3.0", high=ITEMS.replace(f"struct {struct} {{", f"struct {struct} {{ pub more: u32,"))
    assert (api_check.check(*released) == 0) == is_accepted
