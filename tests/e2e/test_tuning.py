"""`spec.tuning` of a MailCluster, and the limit on open files."""

import contextlib
import http.client
import json
import resource
import socket
import urllib.request

import pytest

import mail
from dev import Dev, people

MIB = 1 << 20
TUNING = {
    "indexCacheSize": "24Mi",
    "maxConnections": {"smtp": 2, "https": 2},
    "maxConnectionsPerAddress": {"imap": 2},
    "bytesPerSecond": {"scrub": "0", "refill": "100Mi", "compaction": "5Mi"},
}
LOW_SOFT_LIMIT = ["sh", "-c", 'ulimit -Sn 512 && exec "$@"', "sh"]


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    cluster = {"apiVersion": "quorumail.io/v1alpha1", "kind": "MailCluster", "metadata": {"name": "mail"},
               "spec": {"partitions": 1, "tuning": TUNING}}
    resources = {"cluster.json": json.dumps(cluster), "people.yaml": people(["alice"])}
    with Dev(tmp_path_factory.mktemp("tuning"), resources, nodes=1, by=LOW_SOFT_LIMIT) as dev:
        yield dev.node(0)


def test_the_metrics_show_the_configured_values_and_the_raised_limit_on_open_files(node):
    with urllib.request.urlopen(f"http://{node['http']}/metrics", timeout=30) as response:
        samples = dict(line.rsplit(" ", 1) for line in response.read().decode().splitlines() if line[:1].isalpha())
    expected = {
        "quorumail_index_cache_capacity_bytes": 24 * MIB,
        'quorumail_max_connections{protocol="smtp"}': 2,
        'quorumail_max_connections_per_address{protocol="imap"}': 2,
        'quorumail_max_connections_per_address{protocol="smtp"}': 200,
        'quorumail_maintenance_max_bytes_per_second{task="scrub"}': 0,
        'quorumail_maintenance_max_bytes_per_second{task="refill"}': 100 * MIB,
        'quorumail_maintenance_max_bytes_per_second{task="compaction"}': 5 * MIB,
        "process_max_fds": resource.getrlimit(resource.RLIMIT_NOFILE)[1],
    }
    assert {name: int(samples[name]) for name in expected} == expected
    assert int(samples['quorumail_max_connections{protocol="imap"}']) >= 10_000


@pytest.mark.parametrize(("port", "admitted", "refused"), [("smtp", b"220", b"421"), ("imap", b"* OK", b"* BYE")])
def test_a_mail_connection_beyond_the_limit_is_refused(node, port, admitted, refused):
    with contextlib.ExitStack() as open_connections:
        for expected in [admitted, admitted, refused]:
            client = open_connections.enter_context(socket.create_connection(mail.split(node[port]), timeout=30))
            with client.makefile("rb") as lines:
                greeting = lines.readline()
            assert greeting.startswith(expected), greeting


def test_an_https_connection_beyond_the_limit_is_closed(node):
    with contextlib.ExitStack() as open_connections:
        def get():
            client = http.client.HTTPSConnection(*mail.split(node["https"]), timeout=30, context=mail.no_verification())
            open_connections.callback(client.close)
            client.request("GET", "/mail/")
            response = client.getresponse()
            response.read()
            return response.status

        assert [get(), get()] == [200, 200]
        with pytest.raises(OSError) as error:
            get()
        assert not isinstance(error.value, TimeoutError)
