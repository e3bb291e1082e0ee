"""Fixtures that more than one file of tests uses."""

import contextlib
import os
import shutil
import sys
import tempfile
from pathlib import Path

import pytest

sys.path.insert(0, str(Path(__file__).parent))

import kubernetes  # noqa: E402
import upgrade  # noqa: E402
from prometheus import Prometheus, service_monitors, without_waits  # noqa: E402
from shared_cluster import SharedCluster  # noqa: E402
from sites import Sites  # noqa: E402

SCRATCH_PREFIX = "quorumail-e2e-"
SHARED_FOLDER = "shared-cluster"


def shared_files_last(items):
    """A shared cluster then never idles beside other files, and these short files even out the end of the workers."""
    shared = {item.path for item in items if "shared_cluster" in item.fixturenames}
    # Among them, those with a browser take longest.
    items.sort(key=lambda item: (item.path in shared, item.path in shared and "webmail" not in item.path.name))


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config, items):
    """QUORUMAIL_E2E=kubernetes takes the tests that need a Kubernetes, QUORUMAIL_E2E=dev the others; all, if it is not set."""
    shared_files_last(items)
    part = os.environ.get("QUORUMAIL_E2E")
    if part is None:
        return
    if part not in ("kubernetes", "dev"):
        raise pytest.UsageError(f"QUORUMAIL_E2E={part}: kubernetes and dev are there")
    # By the fixture below, however far up it is asked for.
    taken = {item for item in items if ("cluster" in item.fixturenames) == (part == "kubernetes")}
    config.hook.pytest_deselected(items=[item for item in items if item not in taken])
    items[:] = [item for item in items if item in taken]


def pytest_terminal_summary(terminalreporter):
    """The figures that tests print are of interest when they pass."""
    for report in terminalreporter.getreports("passed"):
        if told := dict(report.sections).get("Captured stdout call", "").strip():
            terminalreporter.write_line(f"{report.nodeid.rsplit('::', 1)[-1]}: {'; '.join(told.splitlines())}")


@pytest.fixture(scope="session")
def cluster(request, tmp_path_factory):
    """A Kubernetes with the chart installed. Left running for the next run; `make down` ends it. `upgraded` is what came of the upgrade
    from the chart released last, which is made where a test asks for it and no chart was there before."""
    found = kubernetes.find()
    is_asked = any("upgraded" in item.fixturenames for item in request.session.items)
    found.upgraded = upgrade.from_the_previous_chart(found, tmp_path_factory.mktemp("previous")) if is_asked else None
    if found.upgraded is None:
        kubernetes.install(found)
    yield found
    found.close()


@pytest.fixture
def watch(cluster, tmp_path_factory):
    """To be called: has a Prometheus look at the operators that there are by then, until the test ends. `cut` changes the text of the rules."""
    with contextlib.ExitStack() as stack:
        def begin(cut=without_waits):
            jobs = service_monitors(cluster, ["quorumail-system"])
            return stack.enter_context(Prometheus(tmp_path_factory.mktemp("prometheus"), jobs, cut))

        yield begin


@pytest.fixture
def sites(tmp_path):
    """Starts clusters of `quorumail dev` that share a bucket."""
    with Sites(tmp_path) as started:
        yield started


@pytest.fixture(scope="session")
def shared_cluster(request, tmp_path_factory):
    """The `quorumail dev` that a test file joins with a domain of its own."""
    shared = SharedCluster(tmp_path_factory.getbasetemp() / SHARED_FOLDER, lambda: request.session.testsfailed)
    yield shared
    shared.stop()


@pytest.fixture(scope="module", autouse=True)
def remove_files_of_a_passed_module(request, tmp_path_factory):
    """The clusters of a whole run would take up some 20 GB."""
    base, failures = tmp_path_factory.getbasetemp(), request.session.testsfailed
    before = {*base.iterdir(), base / SHARED_FOLDER}

    def remove():
        if request.session.testsfailed == failures and not request.config.keeps_files:
            for directory in set(base.iterdir()) - before:
                shutil.rmtree(directory, ignore_errors=True)

    # Not `yield`: pytest 7 tears fixtures down in the order of their last use, so servers could still be running.
    request.node.addfinalizer(remove)


def pytest_sessionfinish(session):
    config = session.config
    if not (session.testsfailed or config.keeps_files or hasattr(config, "workerinput")):
        shutil.rmtree(config.option.basetemp, ignore_errors=True)


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config):
    # Dovecot and Postfix drop privileges and need access to every parent of their directory. In the default location
    # they would lose it whenever another pytest starts, because that resets the mode of the shared parent.
    config.option.basetemp = config.option.basetemp or tempfile.mkdtemp(prefix=SCRATCH_PREFIX)
    config.keeps_files = SCRATCH_PREFIX not in config.option.basetemp
    config.addinivalue_line("markers", "core: a Kubernetes test that `make ci` runs; the others run in `make test-all`")
    config.addinivalue_line("markers", "long: a long variant of a test without Kubernetes; only `make test-all` runs it")
