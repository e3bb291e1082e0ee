"""A bucket with versioning and Object Lock, and users with the policies of docs/how-to/immutable-backups.md."""

import base64
import contextlib
import hashlib
import hmac
import json
import re
import ssl
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from xml.etree import ElementTree

from repository import ACCESS_KEY, BUCKET, SECRET_KEY, Bucket

GUIDE = Path(__file__).parents[2] / "docs/how-to/immutable-backups.md"
OWNER, PRUNER = "owner", "pruner"
RETENTION = """<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>
<Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>30</Days></DefaultRetention></Rule></ObjectLockConfiguration>"""


def documented_statements() -> list[dict]:
    """The writer's two statements, and the one that the pruner has in addition."""
    text = GUIDE.read_text().replace("mail-backups/main", f"{BUCKET}/prefix").replace("mail-backups", BUCKET)
    return [json.JSONDecoder().raw_decode(text, found.start())[0] for found in re.finditer(r'\{"Effect"', text)]


class LockedBucket(Bucket):
    """Clusters and commands use the writer's credentials. All users have the same secret key."""

    def __init__(self, directory: Path) -> None:
        users, versions = directory / "users", directory / "versions"
        for folder in (users, versions):
            folder.mkdir(parents=True)
        accounts = {name: {"access": name, "secret": SECRET_KEY, "role": "user"} for name in (ACCESS_KEY, PRUNER)}
        (users / "users.json").write_text(json.dumps({"accessAccounts": accounts}))
        options = ["--access", OWNER, "--iam-dir", str(users)]
        super().__init__(directory, posix_options=["--versioning-dir", str(versions)], options=options)

    def lock(self) -> None:
        """Replaces the bucket, which must be empty."""
        self.objects.parent.rmdir()
        self.request("PUT", "", headers={"x-amz-bucket-object-lock-enabled": "true"})
        self.request("PUT", "", "object-lock=", RETENTION.encode())
        listing, writing, deleting = documented_statements()
        grants = [(listing, [ACCESS_KEY, PRUNER]), (writing, [ACCESS_KEY, PRUNER]), (deleting, [PRUNER])]
        statements = [statement | {"Principal": {"AWS": users}} for statement, users in grants]
        self.request("PUT", "", "policy=", json.dumps({"Version": "2012-10-17", "Statement": statements}).encode())

    @contextlib.contextmanager
    def as_pruner(self) -> Iterator[None]:
        self.secrets["AWS_ACCESS_KEY_ID"] = PRUNER
        try:
            yield
        finally:
            self.secrets["AWS_ACCESS_KEY_ID"] = ACCESS_KEY

    def versions(self, kind: str, is_latest: bool) -> dict[str, str]:
        """The id of a `Version` or a `DeleteMarker`, by the object's name."""
        found = ElementTree.fromstring(self.request("GET", "", "versions=")).iterfind("{*}" + kind)
        rows = [[entry.findtext("{*}" + field, "") for field in ("Key", "VersionId", "IsLatest")] for entry in found]
        return {key.removeprefix("prefix/"): version for key, version, last in rows if (last == "true") == is_latest}

    def request(self, method: str, name: str, query: str = "", body: bytes = b"", headers: dict | None = None) -> bytes:
        """Sends a request as the bucket's owner. `query` is in the canonical form of AWS Signature Version 4."""
        path = f"/{BUCKET}/prefix/{name}" if name else f"/{BUCKET}"
        now, digest = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()), hashlib.sha256(body).hexdigest()
        signed = {"host": f"{self.host}:{self.port}", "x-amz-content-sha256": digest, "x-amz-date": now}
        signed |= {"content-md5": base64.b64encode(hashlib.md5(body).digest()).decode()} | (headers or {})
        names, scope = ";".join(sorted(signed)), f"{now[:8]}/us-east-1/s3/aws4_request"
        lines = [method, path, query, *(f"{header}:{signed[header]}" for header in sorted(signed)), "", names, digest]
        text = "\n".join(["AWS4-HMAC-SHA256", now, scope, hashlib.sha256("\n".join(lines).encode()).hexdigest()])
        key = f"AWS4{SECRET_KEY}".encode()
        for part in [*scope.split("/"), text]:
            key = hmac.digest(key, part.encode(), "sha256")
        signature = f"AWS4-HMAC-SHA256 Credential={OWNER}/{scope}, SignedHeaders={names}, Signature={key.hex()}"
        signed |= {"authorization": signature, "content-type": "application/octet-stream"}
        request = urllib.request.Request(f"{self.endpoint}{path}?{query}", body, signed, method=method)
        with urllib.request.urlopen(request, context=ssl.create_default_context(cafile=self.certificate)) as response:
            return response.read()
