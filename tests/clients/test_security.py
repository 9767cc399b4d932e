"""Sessions, failed logins, secrets and listen addresses."""

import hashlib
import re
import shutil
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
import requests
import taosws

from processes import Failed, run, serve

ROOT = ("root", "taosdata")
AUTH_FAILURE = 0x0357


def post(http, credentials, statement="SELECT 1", path="sql"):
    """`credentials` is a token, or a user and a password."""
    if isinstance(credentials, str):
        auth = {"headers": {"Authorization": f"Bearer {credentials}"}}
    else:
        auth = {"auth": credentials}
    return requests.post(f"http://{http}/rest/{path}", statement, **auth).json()


def codes(http, *credentials):
    with ThreadPoolExecutor(len(credentials)) as pool:
        return list(pool.map(lambda each: post(http, each)["code"], credentials))


def log_in(http, user, password):
    return requests.get(f"http://{http}/rest/login/{user}/{password}").json()["desc"]


def test_sessions_end_at_logout_and_when_idle(tmp_path):
    with serve(tmp_path, "--session-idle-timeout-ms", "600000") as server:
        used, idle, ended = (log_in(server.http, *ROOT) for _ in range(3))
        assert post(server.http, ended, "", "logout") == {"code": 0}
        server.advance(400_000)
        assert codes(server.http, used, ended) == [0, AUTH_FAILURE]
        server.advance(400_000)
        assert codes(server.http, used, idle) == [0, AUTH_FAILURE]


def test_the_command_line_logs_out_even_after_an_error(tmp_path, monkeypatch):
    monkeypatch.setenv("TIDEMARK_LOG", "engine=debug")
    with serve(tmp_path) as server:
        run("sql", "-h", server.grpc, "-s", "SELECT 1")
        with pytest.raises(Failed, match="0x03e1"):
            run("subscribe", "-h", server.grpc, "missing", "-g", "g")
        assert server.log.read_text().count("logged out") == 2


def test_old_credentials_fail_at_once_over_rest(http, sql):
    old, new = ("ann", "Secret-1"), ("ann", "Secret-2")
    sql("CREATE USER ann PASS 'Secret-1'")
    [[token]] = sql("CREATE TOKEN anns FROM USER ann")
    session = log_in(http, *old)
    assert codes(http, old, session, new, token) == [0, 0, AUTH_FAILURE, 0]
    assert post(http, session, "ALTER USER ann PASS 'Secret-2'")["code"] == 0
    assert codes(http, old, session, new, token) == [AUTH_FAILURE, AUTH_FAILURE, 0, 0]
    session = log_in(http, *new)
    sql("DROP USER ann")
    assert codes(http, session, new, token) == [AUTH_FAILURE] * 3


def test_open_websockets_end(http, sql):
    sql("CREATE USER bob PASS 'Secret-1'")
    for password, change in [("Secret-1", "ALTER USER bob PASS 'Secret-2'"), ("Secret-2", "DROP USER bob")]:
        connection = taosws.connect(f"ws://bob:{password}@{http}?conn_retries=1")
        assert list(connection.query("SELECT 1")) == [(1,)]
        sql(change)
        with pytest.raises(taosws.Error):
            connection.query("SELECT 1")


def test_failed_logins_are_logged_and_lock_nobody_out(tmp_path):
    with serve(tmp_path) as server:
        guesses = [("root", f"guess{n}") for n in range(8)] + [('a"\nforged\x1b', "x"), "t" * 63]
        assert codes(server.http, *guesses, ROOT) == [AUTH_FAILURE] * 10 + [0]
        with pytest.raises(Failed, match="0x0357"):
            run("sql", "-h", server.grpc, "-u", "u" * 5000, "-s", "SELECT 1")
        users = re.findall(r'login failed peer=127.0.0.1:\d+ user="(.*)" cause', server.log.read_text())
        assert sorted(users) == ["", r"a\"\nforged\u{1b}", *["root"] * 8, "u" * 32]


def test_failed_logins_are_counted_in_metrics(tmp_path):
    with serve(tmp_path) as server:
        codes(server.http, ("root", "wrong"), ("root", "wrong"), "t" * 63, ROOT)
        assert "\ntidemark_auth_failures_total 3\n" in requests.get(f"http://{server.http}/metrics", auth=ROOT).text


def test_secrets_are_not_shown_logged_or_stored(tmp_path, monkeypatch):
    monkeypatch.setenv("TIDEMARK_LOG", "trace")
    with serve(tmp_path) as server:
        post(server.http, ROOT, "CREATE USER ann PASS 'Secret-1'")
        [[token]] = post(server.http, ROOT, "CREATE TOKEN anns FROM USER ann")["data"]
        assert re.fullmatch("[0-9A-Za-z]{63}", token)
        session = log_in(server.http, "ann", "Secret-1")
        script = "SHOW USERS FULL; SHOW TOKENS; SHOW USER PRIVILEGES; SHOW VARIABLES"
        logins = [[], ["--token", token], ["-u", "ann", "-p", "Secret-1"]]
        shown = [run("sql", "-h", server.grpc, "-o", "json", "-s", script, *login) for login in logins]
        assert all("anns" in text for text in shown)
        shown += [post(server.http, wrong) for wrong in [("ann", "Secret-1x"), token + "xx"]]
        shown.append(post(server.http, session, "CREATE USER bob PASS 'Secret-1'"))
    for args in [("serve", "--print-config"), ("sql", "--help"), ("replicate", "--help")]:
        shown.append(run(*args, TIDEMARK_TOKEN=token, TIDEMARK_TO_TOKEN=token, TIDEMARK_PASSWORD="Secret-1"))
    shown = str(shown) + server.log.read_text()
    stored = b"".join(path.read_bytes() for path in (tmp_path / "data").rglob("*") if path.is_file())
    for secret in ["Secret-1", token, session]:
        assert secret not in shown and secret.encode() not in stored
    for hashed in ["$argon2", hashlib.sha256(token.encode()).hexdigest()]:
        assert hashed not in shown and hashed.encode() in stored


def require_ipv6():
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        pytest.skip("no IPv6")


@pytest.mark.parametrize("host", ["0.0.0.0", "[::]"])
def test_wildcard_addresses_need_a_new_password_or_insecure(tmp_path, host):
    # In an empty network namespace, so that the test exposes nothing.
    isolated = ["unshare", "-rn"]
    if not shutil.which("unshare") or subprocess.run([*isolated, "true"], check=False).returncode:
        pytest.skip("no network namespaces")
    if ":" in host:
        require_ipv6()

    def start(*args):
        with serve(tmp_path, *args, wrapper=isolated) as server:
            assert host in server.grpc + server.http

    for flag in ["--grpc", "--http"]:
        with pytest.raises(Failed, match="0x6f08"):
            start(flag, f"{host}:0")
        start(flag, f"{host}:0", "--insecure")
    with serve(tmp_path) as server:
        post(server.http, ROOT, "ALTER USER root PASS 'Secret-1'")
    start("--grpc", f"{host}:0", "--http", f"{host}:0")


def test_ipv6_loopback_with_a_zone(tmp_path):
    require_ipv6()
    with serve(tmp_path, "--grpc", "[::1%1]:0", "--http", "[::1]:0") as server:
        port = server.grpc.rpartition(":")[2]
        for host in ["[::1]", "[::1%1]"]:
            assert run("sql", "-h", f"{host}:{port}", "-o", "csv", "-s", "SELECT 7 v") == "v\n7\n"
