"""The layout check finds each kind of broken rule."""

import pytest

import layout


@pytest.mark.parametrize(("crate", "dependency", "message"), [
    ("cli", "controller", "cli must not depend on controller"),
    ("restore", "desk", "restore depends on desk, which is in a later layer"),
    ("consensus", "model", "consensus must not depend on model"),
    ("config", "text", "config depends on text, which is in a later layer"),
    ("pipeline", "smtp", "pipeline depends on smtp; only server may"),
    ("client", "replica", "client must not depend on consensus"),
    ("core", "backup", "core depends on store"),
    ("delivery", "store", "delivery must not depend on store"),
    ("probe", "client", "probe must not depend on client"),
    ("onboarding", "desk", "onboarding must not depend on desk"),
    ("onboarding", "transfer", "console must not depend on model"),
    ("dev", "runtime", "dev must not depend on runtime"),
    ("backup-controller", "mail-controller", "backup-controller must not depend on mail-controller"),
    ("unlisted", "access", "unlisted has no layer"),
])
def test_a_forbidden_dependency_is_reported(crate, dependency, message):
    graph = layout.workspace()
    graph.setdefault(crate, set()).add(dependency)
    assert any(found.startswith(message) for found in layout.violations(graph))


def test_a_kubernetes_client_is_distinguished_from_resource_types():
    assert layout.KUBERNETES_CLIENT.search("use kube::{\n    ResourceExt,\n    api::{Api, Patch},\n};")
    assert layout.KUBERNETES_CLIENT.search("fn f(client: kube::Client)")
    assert not layout.KUBERNETES_CLIENT.search("use kube::{Resource, api::ObjectMeta};\nstruct Client;")
