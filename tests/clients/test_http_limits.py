"""Limits and the origin check. tests/it/gateway/listener.rs gives the server's settings."""

import contextlib
import gzip
import select
import socket

import pytest
import requests

ROOT = ("root", "taosdata")
BODY_BYTES_MAX = 65536
CONNECTIONS_MAX = 8
HEAD = b"POST /rest/sql HTTP/1.1\r\nHost: localhost\r\nAuthorization: Basic cm9vdDp0YW9zZGF0YQ==\r\n"


def connect(http):
    return socket.create_connection(tuple(http.split(":")))


def post(http, body=b"SELECT 1", headers=None):
    return requests.post(f"http://{http}/rest/sql", body, auth=ROOT, headers={"Connection": "close", **(headers or {})})


def test_body_size(http):
    assert post(http, b"SELECT 1".ljust(BODY_BYTES_MAX)).json()["data"] == [[1]]
    over, far_over = b"SELECT 1".ljust(BODY_BYTES_MAX + 1), b" " * (16 << 20)
    for response in [
        post(http, over),
        post(http, far_over),
        post(http, iter([over])),
        post(http, gzip.compress(far_over), {"Content-Encoding": "gzip"}),
    ]:
        assert response.status_code == 413
        assert "http_body_bytes_max=65536" in response.json()["desc"]


def test_declared_size_is_refused_before_the_body(http):
    with connect(http) as connection:
        connection.sendall(HEAD + b"Content-Length: 99999999999999\r\n\r\n")
        assert connection.recv(12) == b"HTTP/1.1 413"


def test_header_size(http):
    for headers in ({"X-Long": "x" * 70_000}, {f"X-{n}": "x" for n in range(101)}):
        assert post(http, headers=headers).status_code == 431


def test_malformed_request_line(http):
    with connect(http) as connection:
        connection.sendall(b"GET /ping?a b HTTP/1.1\r\n\r\n")
        response = connection.makefile("rb").read()
        assert response.startswith(b"HTTP/1.1 400")


def test_idle_and_slow_clients_are_disconnected(http, sql):
    with connect(http) as idle, connect(http) as in_head, connect(http) as in_body:
        in_head.sendall(HEAD)
        in_body.sendall(HEAD + b"Content-Length: 60000\r\n\r\nCREATE DATABASE incomplete")
        while not select.select([in_body], [], [], 0.1)[0]:
            in_body.sendall(b" ")
        assert in_body.recv(12) == b"HTTP/1.1 408"
        assert idle.recv(1) == b""
        assert in_head.recv(12) in (b"", b"HTTP/1.1 408")
    assert sql("SHOW USER DATABASES") == []


@pytest.mark.parametrize(
    "route",
    [
        "/write?db=d",
        "/api/v2/write?bucket=d",
        "/api/v3/write_lp?db=d",
        "/api/put",
        "/opentsdb/v1/put/telnet/d",
        "/prometheus/v1/remote_write/d",
    ],
)
def test_agents_are_told_whether_to_retry(http: str, route: str) -> None:
    for rest, status in [
        (b"Content-Length: 100\r\n\r\nbroken off", b"503"),
        (b"Transfer-Encoding: chunked\r\n\r\nno size\r\n", b"400"),
        (b"Content-Length: 99999999\r\n\r\n", b"413"),
        (b"Content-Encoding: br\r\nContent-Length: 1\r\n\r\nx", b"415"),
    ]:
        with connect(http) as connection:
            connection.sendall(HEAD.replace(b"/rest/sql", route.encode()) + b"Connection: close\r\n" + rest)
            if status == b"503":
                connection.shutdown(socket.SHUT_WR)
            response = connection.makefile("rb").read()
        assert (response[9:12], b"retry-after: 1" in response) == (status, status == b"503"), response


def test_connection_limit(http):
    response = post(http)
    while response.ok:
        # The server may time out the idle connections first.
        with contextlib.ExitStack() as held:
            for _ in range(CONNECTIONS_MAX):
                held.enter_context(connect(http))
            response = post(http)
    assert response.status_code == 503
    assert "http_connections_max=8" in response.json()["desc"]
    while not post(http).ok:
        pass


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({"Origin": "https://other.example"}, 403),
        ({"Origin": "null"}, 403),
        ({"Origin": "http://localhost:1", "Host": "localhost:2"}, 403),
        ({"Origin": "http://rebound.example:2", "Host": "rebound.example:2"}, 403),
        ({"Host": "127.0.0.1.rebound.example"}, 403),
        ({"Sec-Fetch-Site": "cross-site"}, 403),
        ({"Origin": "http://localhost:2", "Host": "localhost:2"}, 200),
        ({"Host": "[::1]:2"}, 200),
        ({"Host": "app.example"}, 200),
    ],
)
def test_origin(http, headers, status):
    response = post(http, headers=headers)
    assert response.status_code == status
    assert "Access-Control-Allow-Origin" not in response.headers


def test_allowed_origin_gets_cors_headers(http):
    headers = {"Origin": "https://app.example"}
    for response in [requests.options(f"http://{http}/rest/sql", headers=headers), post(http, headers=headers)]:
        assert response.ok
        assert response.headers["Access-Control-Allow-Origin"] == "https://app.example"
