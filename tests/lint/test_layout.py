"""The layout check finds each kind of broken rule."""

import pytest

import layout


@pytest.mark.parametrize(("crate", "dependency", "message"), [
    ("cli", "controller", "cli depends on controller, which is not in an earlier row"),
    ("consensus", "model", "consensus must not depend on model"),
    ("config", "text", "config depends on text, which is not in an earlier row"),
    ("pipeline", "smtp", "pipeline depends on smtp; only server may"),
    ("client", "replica", "client must not depend on consensus"),
    ("core", "backup", "core depends on store"),
    ("delivery", "store", "delivery must not depend on store"),
    ("unlisted", "access", "unlisted has no row"),
])
def test_a_forbidden_dependency_is_reported(crate, dependency, message):
    graph = layout.workspace()
    graph.setdefault(crate, set()).add(dependency)
    assert any(found.startswith(message) for found in layout.violations(graph))


def test_a_kubernetes_client_is_distinguished_from_resource_types():
    assert layout.KUBERNETES_CLIENT.search("use kube::{\n    ResourceExt,\n    api::{Api, Patch},\n};")
    assert layout.KUBERNETES_CLIENT.search("fn f(client: kube::Client)")
    assert not layout.KUBERNETES_CLIENT.search("use kube::{Resource, api::ObjectMeta};\nstruct Client;")
