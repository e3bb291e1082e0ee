"""The Kubernetes that the end-to-end tests and the demo use: one that the user names, kind with Docker, or the
three-node cluster of tests/cluster. All of them are driven by kubectl; only faults are the local cluster's own."""

import atexit
import base64
import json
import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import textwrap
import threading
import time
import urllib.parse
import urllib.request
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
OUT = ROOT / "out"
IMAGE = "quorumail/quorumail:dev"
# What counts as the chart released last, until there is a release: upgrades are tried from it.
PREVIOUS_CHART = "0748fd7"
# What its operator may do besides, until the upgrade.
RIGHTS_BEFORE = "quorumail-before-the-upgrade"
# What people have set of its values.
SET_BEFORE = "operator.podAnnotations.team=mail"
# Says which of the addresses host:port take connections. What a NetworkPolicy keeps out gets no answer.
KNOCK = """
import concurrent.futures, socket, sys

def takes(address):
    host, port = address.split(":")
    try:
        socket.create_connection((host, int(port)), timeout=2).close()
    except OSError:
        return False
    return True

addresses = sys.argv[1:]
with concurrent.futures.ThreadPoolExecutor(len(addresses)) as pool:
    print(*(address for address, taken in zip(addresses, pool.map(takes, addresses)) if taken))
"""


class Unavailable(Exception):
    """Why a kind of cluster cannot be used here."""


def documented(page, heading, block=0):
    """What a page of docs/how-to has people type below a heading: the first block of it, or a later one."""
    section = (ROOT / "docs" / "how-to" / page).read_text().split(f"\n{heading}\n")[1]
    return textwrap.dedent(re.findall(r"(?m)(?:^    .*\n)+", section)[block])


def run(*command, check=True, input=None, timeout=600, env=None, quiet=True, cwd=None):
    """Runs a command and answers its standard output; its words are part of the error when it fails."""
    done = subprocess.run(command, input=input, text=True, timeout=timeout, env=env, cwd=cwd,
                          stdout=subprocess.PIPE, stderr=subprocess.PIPE if quiet else None)
    if check and done.returncode != 0:
        raise RuntimeError(f"{' '.join(map(str, command))} failed ({done.returncode}):\n{done.stdout}{done.stderr or ''}")
    return done.stdout


class Kubernetes:
    """A cluster behind kubectl. `direct`: pods and Services can be reached from this machine by their addresses."""

    direct = False

    def __init__(self, name, env=None, context=None, bin_dir=None):
        self.name = name
        self.env = {**os.environ, **(env or {})}
        if bin_dir:
            self.env["PATH"] = f"{bin_dir}:{self.env['PATH']}"
        self.context = ["--context", context] if context else []
        self.helm_context = ["--kube-context", context] if context else []
        self.forwards = []
        self.asking, self.kinds, self.proxy = threading.Lock(), {}, None

    def kubectl(self, *args, check=True, input=None, timeout=600):
        return run(*self.kubectl_line(), *args, check=check, input=input, timeout=timeout, env=self.env)

    def kubectl_line(self):
        return [shutil.which("kubectl", path=self.env["PATH"]), *self.context]

    def helm(self, *args, timeout=600):
        return run(*self.helm_line(), *args, env=self.env, timeout=timeout)

    def helm_line(self):
        return [shutil.which("helm", path=self.env["PATH"]), *self.helm_context]

    def shell(self, commands, directory=ROOT, timeout=600):
        """Runs commands as people type them, in the sources or another directory, until one of them fails."""
        ours = {"kubectl": self.kubectl_line(), "helm": self.helm_line()}
        functions = [f'{name}() {{ {shlex.join(line)} "$@"; }}' for name, line in ours.items()]
        return run("bash", "-eo", "pipefail", "-c", "\n".join([*functions, commands]), env=self.env, cwd=directory, timeout=timeout)

    def get(self, *args):
        """As `kubectl get` has it. Who waits for something asks again and again, and a program for each question would keep a processor
        busy: objects that are asked for by kind and name come through one proxy."""
        found = self.ask(*args)
        return json.loads(self.kubectl("get", *args, "-o", "json")) if found is None else found

    def ask(self, *args):
        """None where kubectl has to answer, or to say what is wrong."""
        namespace, what = (args[1], args[2:]) if args[0] == "-n" else ("default", args)
        what, query = (what[:-2], "?" + urllib.parse.urlencode({"labelSelector": what[-1]})) if what[-2:-1] == ("-l",) else (what, "")
        if len(what) > 2 or not all(re.fullmatch(r"[a-z0-9.-]+", part) and part[0] != "-" for part in what):
            return None
        with self.asking:
            if what[0] not in self.kinds:
                self.kinds = self.known_kinds()
            if what[0] not in self.kinds:
                return None
            if self.proxy is None:
                proxy = subprocess.Popen([*self.kubectl_line(), "proxy", "--port=0"], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL,
                                         text=True, env=self.env)
                self.forwards.append(proxy)
                atexit.register(proxy.kill)
                self.proxy = proxy.stdout.readline().split()[-1]
        path, plural, has_namespace = self.kinds[what[0]]
        place = f"/namespaces/{namespace}" if has_namespace else ""
        try:
            with urllib.request.urlopen(f"http://{self.proxy}{path}{place}/{'/'.join([plural, *what[1:]])}{query}", timeout=10) as answer:
                found = json.load(answer)
        except OSError:
            return None
        for item in found.get("items", []):
            item.update(kind=found["kind"].removesuffix("List"), apiVersion=found["apiVersion"])
        for one in found.get("items", [found]):
            one["metadata"].pop("managedFields", None)
        return found

    def known_kinds(self):
        """By every name that kubectl takes: where the objects are, and whether in a namespace."""
        found = {}
        for line in self.kubectl("api-resources", "--no-headers", check=False).splitlines():
            plural, *short, version, has_namespace, kind = line.split()
            group = version.rpartition("/")[0]
            place = (f"/apis/{version}" if group else f"/api/{version}", plural, has_namespace == "true")
            for name in [plural, kind.lower(), f"{plural}.{group}", *",".join(short).split(",")]:
                found.setdefault(name, place)
        return found

    def apply(self, text):
        return self.kubectl("apply", "-f", "-", input=text)

    def wait(self, condition, *objects, namespace="mail", within=300):
        return self.kubectl("-n", namespace, "wait", f"--for=condition={condition}", f"--timeout={within}s", *objects,
                            timeout=within + 30)

    def secret(self, name, key, namespace="mail"):
        return base64.b64decode(self.get("-n", namespace, "secret", name)["data"][key]).decode()

    def condition(self, kind, name, type_="Ready", namespace="mail"):
        """The condition as a dict; empty while there is none."""
        status = self.get("-n", namespace, kind, name).get("status", {})
        return next((c for c in status.get("conditions", []) if c["type"] == type_), {})

    def name_server(self):
        """Address of the DNS that its pods ask."""
        services = self.get("-n", "kube-system", "services")["items"]
        return next(one["spec"]["clusterIP"] for one in services if any(port["port"] == 53 for port in one["spec"]["ports"]))

    def load(self, archive):
        raise NotImplementedError

    def address(self, target, port, namespace="mail"):
        """host:port at which `pod/x` or `service/x` can be reached from here."""
        kind, name = target.split("/")
        if self.direct:
            thing = self.get("-n", namespace, kind, name)
            host = thing["status"]["podIP"] if kind == "pod" else thing["spec"]["clusterIP"]
            return f"{host}:{port}"
        tool = shutil.which("kubectl", path=self.env["PATH"])
        forward = subprocess.Popen([tool, *self.context, "-n", namespace, "port-forward", target, f":{port}"],
                                   stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True, env=self.env)
        self.forwards.append(forward)
        found = re.search(r":(\d+) ->", forward.stdout.readline())
        if not found:
            raise RuntimeError(f"cannot forward a port to {target}")
        return f"127.0.0.1:{found[1]}"

    def kill_pod(self, pod, namespace="mail", program="mailnode"):
        """The nearest to kill -9 that any cluster offers."""
        self.kubectl("-n", namespace, "delete", "pod", pod, "--grace-period=0", "--force")

    def process_of(self, pod, namespace, program):
        """The process of a pod that runs this program, where such can be seen."""
        raise RuntimeError(f"processes of pod {pod} are not seen from here")

    def close(self):
        for forward in self.forwards:
            forward.terminate()
            forward.wait()
        self.forwards.clear()
        self.proxy = None


class Kind(Kubernetes):
    """kind on a Docker engine."""

    def __init__(self):
        if not shutil.which("kind"):
            raise Unavailable("the command kind is not installed")
        if not shutil.which("docker") or subprocess.run(["docker", "info"], capture_output=True).returncode != 0:
            raise Unavailable("no Docker engine answers")
        for tool in ["kubectl", "helm"]:
            if not shutil.which(tool):
                raise Unavailable(f"the command {tool} is not installed")
        if "quorumail" not in run("kind", "get", "clusters").split():
            run("kind", "create", "cluster", "--name", "quorumail", "--config", "-", quiet=False, input=(
                "kind: Cluster\napiVersion: kind.x-k8s.io/v1alpha4\n"
                "nodes: [{role: control-plane}, {role: worker}, {role: worker}, {role: worker}]\n"))
        super().__init__("kind", context="kind-quorumail")

    def load(self, archive):
        run("kind", "load", "image-archive", "--name", "quorumail", str(archive))


class Named(Kubernetes):
    """A cluster that the user named; the image must be where its nodes can pull it (QUORUMAIL_E2E_IMAGE)."""

    def __init__(self, context):
        if not os.environ.get("QUORUMAIL_E2E_IMAGE"):
            raise Unavailable("QUORUMAIL_E2E_CONTEXT needs QUORUMAIL_E2E_IMAGE: an image that its nodes can pull")
        super().__init__(f"context {context}", context=context)

    def load(self, archive):
        pass


class Local(Kubernetes):
    """The three nodes of tests/cluster, in network namespaces of this machine."""

    direct = True

    def __init__(self):
        if os.geteuid() != 0 or os.uname().sysname != "Linux":
            raise Unavailable("the local three-node cluster needs root on Linux")
        self.tool = str(OUT / "cluster")
        if not Path(self.tool).exists():
            raise Unavailable("out/cluster is not built (make cluster)")
        run(self.tool, "build", "--extras=none", quiet=False, timeout=3600)
        run(self.tool, "up", quiet=False, timeout=900)
        super().__init__("local three-node cluster", env={"KUBECONFIG": run(self.tool, "kubeconfig").strip()},
                         bin_dir=run(self.tool, "bin").strip())

    def load(self, archive):
        run(self.tool, "load", str(archive), timeout=900)

    def lose_node(self, node):
        """kill -9 of kubelet, containerd and every container of a node."""
        run(self.tool, "node", "stop", node, "--hard")

    def start_node(self, node):
        run(self.tool, "node", "start", node, timeout=300)

    def zones(self):
        """Folder whose zone files its DNS serves within two seconds: db.example.org, each time with a higher serial number."""
        return Path(json.loads(run(self.tool, "status", "-o", "json"))["zones"])

    def stop_api(self):
        """Ends the API server at once, until start_api."""
        run(self.tool, "api", "stop")

    def start_api(self):
        run(self.tool, "api", "start", timeout=150)

    def kill_pod(self, pod, namespace="mail", program="mailnode"):
        """kill -9 of the pod's process of this program."""
        os.kill(self.process_of(pod, namespace, program), signal.SIGKILL)

    def kill_pod_for_good(self, pod, namespace, program):
        """The same, and its pod is gone with it. A kubelet that has not heard of that may start it once more, for a moment."""
        uid = self.get("-n", namespace, "pod", pod)["metadata"]["uid"]
        self.kill_pod(pod, namespace, program)
        self.kubectl("-n", namespace, "delete", "pod", pod, "--grace-period=0", "--force")
        end = time.monotonic() + 60
        while any(uid in group or uid.replace("-", "_") in group for group, _, _ in os.walk("/sys/fs/cgroup")):
            assert time.monotonic() < end, f"what is left of pod {pod} does not end"
            time.sleep(0.2)

    def process_of(self, pod, namespace, program):
        """Found by its control group."""
        uid = self.get("-n", namespace, "pod", pod)["metadata"]["uid"]
        for process in Path("/proc").iterdir():
            if not process.name.isdigit():
                continue
            try:
                command = (process / "cmdline").read_bytes().split(b"\0")[0]
                groups = (process / "cgroup").read_text()
            except OSError:
                continue
            if command.endswith(program.encode()) and (uid in groups or uid.replace("-", "_") in groups):
                return int(process.name)
        raise RuntimeError(f"no {program} process of pod {pod} runs here")

    def reached_by(self, pod, namespace, program, addresses):
        """Which of the addresses host:port take connections from this pod, which runs the program."""
        network = f"--net=/proc/{self.process_of(pod, namespace, program)}/ns/net"
        return set(run("nsenter", network, sys.executable, "-c", KNOCK, *addresses).split())


def find(say=print):
    """The cluster to use, in the order: a named context, kind with Docker, the local one. Says which and why."""
    context = os.environ.get("QUORUMAIL_E2E_CONTEXT")
    if context:
        say(f"Kubernetes: the context {context}, because QUORUMAIL_E2E_CONTEXT names it")
        return Named(context)
    reasons = []
    for kind in [Kind, Local]:
        try:
            found = kind()
        except Unavailable as reason:
            reasons.append(f"not {kind.__name__.lower()}: {reason}")
            continue
        say(f"Kubernetes: {found.name}" + (f" ({'; '.join(reasons)})" if reasons else ""))
        return found
    raise Unavailable("; ".join(reasons))


def other_image(kubernetes):
    """The image of this checkout under another name, as another version has one. None where the nodes pull what the user named."""
    if os.environ.get("QUORUMAIL_E2E_IMAGE"):
        return None
    # Of the same length: nothing in the archive moves.
    name = IMAGE.rsplit(":", 1)[0] + ":two"
    archive = OUT / f"quorumail-two-{os.getpid()}.tar"
    archive.write_bytes((OUT / "quorumail.tar").read_bytes().replace(IMAGE.encode(), name.encode()))
    try:
        kubernetes.load(archive)
    finally:
        archive.unlink()
    return name


def install_chart(kubernetes, *values, image=None, namespace="quorumail-system", charts=ROOT / "charts"):
    """Installs or upgrades it with an operator of this image, or of that of this checkout, and waits until the operator works. Further values
    are as --set takes them."""
    repository, tag = (image or os.environ.get("QUORUMAIL_E2E_IMAGE", IMAGE)).rsplit(":", 1)
    values = [f"image.repository={repository},image.tag={tag},image.pullPolicy=IfNotPresent", *values]
    kubernetes.helm("upgrade", "--install", "quorumail", str(charts / "quorumail"), "--namespace", namespace, "--create-namespace",
                    "--wait", "--timeout", "5m", *(f"--set={value}" for value in values))


def upgrade_chart(kubernetes):
    """Upgrades it as people are told to, to the image of this checkout."""
    tag = os.environ.get("QUORUMAIL_E2E_IMAGE", IMAGE).rsplit(":", 1)[1]
    kubernetes.shell(re.sub(r"image\.tag=\S+", f"image.tag={tag}", documented("upgrade.md", "## The operator")))


def install(kubernetes, say=print, chart=install_chart):
    """Installs or upgrades the chart with the image of this checkout, and waits until the operator works."""
    archive = OUT / "quorumail.tar"
    say("loading the image into the nodes")
    kubernetes.load(archive)
    say("installing the chart")
    # As strict as Kubernetes can be: what the chart renders has to run there.
    strict = {"pod-security.kubernetes.io/enforce": "restricted"}
    kubernetes.apply(json.dumps({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "quorumail-system", "labels": strict}}))
    chart(kubernetes)


def install_previous_chart(kubernetes, directory, image, say=print):
    """Installs the chart released last with an operator of this image, unless some chart is there already."""
    if "quorumail" in kubernetes.helm("list", "--all", "--namespace", "quorumail-system", "--short").split():
        return False
    try:
        run("git", "-C", str(ROOT), "archive", "--format=tar", "-o", str(directory / "chart.tar"), PREVIOUS_CHART, "charts/quorumail")
    except (OSError, RuntimeError) as error:
        # Sources without their history, as those of a release.
        say(f"no upgrade is tried: {error}")
        return False
    say(f"installing the chart of {PREVIOUS_CHART}, to upgrade from it")
    run("tar", "-C", str(directory), "-xf", str(directory / "chart.tar"))
    # What is released is not at hand. The operator of today wants the rights of today, on the types and in the place of the time before.
    kubernetes.kubectl("create", "clusterrolebinding", RIGHTS_BEFORE, "--clusterrole=cluster-admin",
                       "--serviceaccount=quorumail-system:quorumail-operator")
    install_chart(kubernetes, SET_BEFORE, image=image, charts=directory / "charts")
    return True


def wait_port(address, within=60):
    """Waits until something accepts connections there."""
    host, port = address.rsplit(":", 1)
    end = time.monotonic() + within
    while True:
        try:
            socket.create_connection((host, int(port)), timeout=2).close()
            return
        except OSError:
            if time.monotonic() > end:
                raise
            time.sleep(0.2)
