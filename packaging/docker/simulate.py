"""Runs the compose file's services without Docker: simulate.py BINARY COMPOSE_JSON EMPTY_DIRECTORY.

Each service runs the real entry point with its command, variables, volumes, secrets and host name, in its own network
and mount namespaces. `packaging/check` starts this script in new user, network, mount and PID namespaces.
"""

import json
import re
import secrets
import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

HERE = Path(__file__).parent
DOCKERFILE = (HERE / "../../Dockerfile").read_text()
BINARY, COMPOSE, SCRATCH = (Path(argument).resolve() for argument in sys.argv[1:])
SERVICES = json.loads(COMPOSE.read_text())["services"]
NODES = ["node1", "node2", "node3"]
ADDRESSES = {name: f"192.0.2.{number}" for number, name in enumerate(NODES, 1)}
PASSWORD = f"Aa1-{secrets.token_hex(8)}"
PATH = f"{SCRATCH}/bin:/usr/sbin:/usr/bin:/sbin:/bin"


def shell(script: str) -> None:
    subprocess.run(["sh", "-ec", script], check=True, cwd=SCRATCH, env={"PATH": PATH})


def prepare_host() -> None:
    (SCRATCH / "bin").mkdir()
    (SCRATCH / "bin/tidemark").symlink_to(BINARY)
    (SCRATCH / "bin/entrypoint").symlink_to(HERE / "entrypoint")
    (SCRATCH / "root_password").write_text(f"{PASSWORD}\n")
    (SCRATCH / "cluster_secret").write_text(f"{secrets.token_hex(32)}\n")
    (SCRATCH / "hosts").write_text("".join(f"{address} {name}\n" for name, address in ADDRESSES.items()))
    shell("""mount -t tmpfs none /run; mount --bind hosts /etc/hosts
        ip link add bridge0 type bridge; ip address add 192.0.2.254/24 dev bridge0; ip link set bridge0 up""")
    for name in SERVICES:
        shell(f"ip netns add {name}; ip -n {name} link set lo up")
    for name, address in ADDRESSES.items():
        shell(f"""mkdir {name}
            ip link add {name} type veth peer name eth0 netns {name}; ip link set {name} master bridge0 up
            ip -n {name} address add {address}/24 dev eth0; ip -n {name} link set eth0 up""")


def start(name: str, service: dict | None = None) -> subprocess.Popen:
    service = service or SERVICES[name]
    script = [f"mount -t tmpfs none {path}" for path in ["/var/lib", "/mnt", "/run"]] + ["mkdir /run/secrets"]
    for volume in service["volumes"]:
        script += [f"mkdir {volume['target']}", f"mount --bind {volume['source']} {volume['target']}"]
    script += [f"cp {secret['source']} /run/secrets" for secret in service["secrets"]]
    command = service.get("command") or json.loads(re.findall(r"^CMD (.*)", DOCKERFILE, re.MULTILINE)[0])
    script += [f"hostname {name}", f"exec entrypoint {shlex.join(command)}"]
    variables = dict(re.findall(r"^ENV (\w+)=(.*)", DOCKERFILE, re.MULTILINE)) | service["environment"]
    return subprocess.Popen(
        ["nsenter", f"--net=/run/netns/{name}", "unshare", "--mount", "--uts", "sh", "-ec", "\n".join(script)],
        cwd=SCRATCH,
        env=variables | {"PATH": PATH, "TIDEMARK_LOG": "error"},
    )


def wait_until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline, f"gave up waiting until {what}"
        time.sleep(0.5)
    print(what, flush=True)


def is_healthy(name: str) -> bool:
    """Whether the health checks of both the image and the service pass."""
    image = ["sh", "-c", re.findall(r"^HEALTHCHECK .*\n +CMD (.*)", DOCKERFILE, re.MULTILINE)[0]]
    checks = [image, SERVICES[name]["healthcheck"]["test"][1:]]
    commands = [["nsenter", f"--net=/run/netns/{name}", *check] for check in checks]
    return all(subprocess.run(command, capture_output=True, check=False).returncode == 0 for command in commands)


def sql(name: str, statements: str) -> list[dict]:
    """The rows of the results, or none after an error."""
    command = [BINARY, "sql", "--host", f"{name}:6030", "--password", PASSWORD, "-o", "json", "-s", statements]
    output = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False).stdout
    return [json.loads(line) for line in output.splitlines()]


def stop(process: subprocess.Popen) -> None:
    process.terminate()
    assert process.wait(120) == 0


def up() -> dict[str, subprocess.Popen]:
    assert start("init").wait(120) == 0
    nodes = {name: start(name) for name in NODES}
    wait_until("all nodes are healthy", lambda: all(map(is_healthy, NODES)))
    wait_until("there are three mnodes", lambda: len(sql("node3", "SHOW MNODES")) == 3)
    return nodes


def check_cluster() -> None:
    def has_row(name: str) -> bool:
        return sql(name, "SELECT v FROM d.t") == [{"v": 7}]

    nodes = up()
    sql("node2", "CREATE DATABASE d VGROUPS 1 REPLICA 3; CREATE TABLE d.t (ts TIMESTAMP, v INT)")
    sql("node3", "INSERT INTO d.t VALUES (now, 7)")
    stop(nodes.pop("node1"))
    wait_until("the row can be read without node1", lambda: has_row("node2"))
    stop(nodes.pop("node2"))
    wait_until("node3 is unhealthy on its own", lambda: not is_healthy("node3"))
    stop(nodes.pop("node3"))

    # `init` must not start a second cluster in the first node's empty volume.
    shutil.rmtree(SCRATCH / "node1")
    (SCRATCH / "node1").mkdir()
    nodes = up()
    wait_until("node1 has rejoined after losing its volume", lambda: has_row("node1"))
    for process in nodes.values():
        stop(process)


def check_single_node() -> None:
    volume = SCRATCH / "single"
    volume.mkdir()
    service = {
        "volumes": [{"source": volume.name, "target": "/var/lib/tidemark"}],
        "secrets": [{"source": "root_password"}],
        "environment": {"TIDEMARK_ROOT_PASSWORD_FILE": "/run/secrets/root_password"},
    }
    print("a missing password and a weak one must be refused:", flush=True)
    assert start("node1", service | {"environment": {}}).wait(120) == 1
    (SCRATCH / "root_password").write_text("weak")
    assert start("node1", service).wait(120) == 1
    assert not list(volume.iterdir())

    (SCRATCH / "root_password").write_text(PASSWORD)
    node = start("node1", service)
    wait_until("a single node is healthy", lambda: is_healthy("node1"))
    assert sql("node1", "SELECT 7 AS v") == [{"v": 7}]
    stop(node)


prepare_host()
check_cluster()
check_single_node()
