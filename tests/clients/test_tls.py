"""TLS on both ports. tests/it/security/tls.rs generates the certificates; the `grpc` server has no TLS."""

import json
import os
import socket
import ssl
from http.client import HTTPSConnection
from pathlib import Path

import pytest
import requests
import taosws
from adbc_driver_flightsql import DatabaseOptions, dbapi

from processes import Failed, run, serve

FILES = Path(os.environ["TIDEMARK_TEST_SCRATCH"])
CA = str(FILES / "ca.pem")


def serve_as(directory, name):
    return serve(directory, "--tls-cert", FILES / f"{name}.pem", "--tls-key", FILES / f"{name}.key")


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with serve_as(tmp_path_factory.mktemp("tls"), "server") as started:
        yield started


def value(host, *args, statement="SELECT 7", **env):
    return run("sql", "-h", host, "-o", "csv", "-s", statement, *args, **env).split()[-1]


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_both_ports_speak_both_versions(server, version):
    context = ssl.create_default_context(cafile=CA)
    context.minimum_version = context.maximum_version = version
    https = HTTPSConnection(server.http, context=context)
    https.request("POST", "/rest/sql", "SELECT 7", {"Authorization": "Token root:taosdata"})
    assert json.load(https.getresponse())["data"] == [[7]]
    context.set_alpn_protocols(["h2"])
    address = server.grpc.split(":")
    # The silent connection must not hold up the next handshake.
    with socket.create_connection(address), socket.create_connection(address) as tcp:
        assert context.wrap_socket(tcp, server_hostname=address[0]).selected_alpn_protocol() == "h2"


def test_plain_http_is_told_to_use_tls(server):
    response = requests.get(f"http://{server.http}/-/ping")
    assert response.status_code == 400 and "https://" in response.text


def test_websocket_connector(server, monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", CA)
    assert list(taosws.connect(f"wss://root:taosdata@{server.http}").query("SELECT 7")) == [(7,)]


def test_flight_driver(server):
    options = {"username": "root", "password": "taosdata", DatabaseOptions.TLS_ROOT_CERTS.value: Path(CA).read_text()}
    with (
        dbapi.connect(f"grpc+tls://{server.grpc}", db_kwargs=options, autocommit=True) as connection,
        connection.cursor() as cursor,
    ):
        cursor.execute("SELECT 7")
        assert cursor.fetchall() == [(7,)]


def test_ways_to_name_the_trusted_roots(server):
    assert value(server.grpc, "--tls-ca", CA) == "7"
    assert value(server.grpc, TIDEMARK_TLS_CA=CA) == "7"
    assert value(server.grpc, TIDEMARK_TLS="1", SSL_CERT_FILE=CA) == "7"
    assert value(f"https://{server.grpc}", SSL_CERT_FILE=CA) == "7"


def test_connection_errors_name_their_cause(server, grpc):
    other = str(FILES / "self-signed.pem")
    for args, cause in [
        ([server.grpc], "requires TLS.*--tls"),
        ([grpc, "--tls-ca", CA], "connect without TLS"),
        ([server.http, "--tls-ca", CA], "does not serve gRPC"),
        ([server.grpc, "--tls"], "unknown CA.*--tls-ca"),
        ([server.grpc, "--tls-ca", other], "unknown CA"),
        ([server.grpc.replace("127.0.0.1", "localhost"), "--tls-ca", CA], 'not valid for name "localhost"'),
        ([server.grpc, "--tls-ca", FILES / "missing"], "missing cause=No such file"),
        ([server.grpc, "--tls-ca", FILES / "ca.key"], "no PEM certificate"),
    ]:
        with pytest.raises(Failed, match=cause):
            value(*args, SSL_CERT_FILE=other)


def test_a_self_signed_certificate_must_be_trusted_current_and_for_the_name(tmp_path):
    own = FILES / "self-signed.pem"
    with serve_as(tmp_path, "self-signed") as server:
        assert value(server.grpc, "--tls-ca", own) == "7"
        with pytest.raises(Failed, match="is self-signed"):
            value(server.grpc, "--tls-ca", CA)
        with pytest.raises(Failed, match="not valid for name"):
            value(server.grpc.replace("127.0.0.1", "localhost"), "--tls-ca", own)
    with serve_as(tmp_path, "expired") as server, pytest.raises(Failed, match="certificate expired"):
        value(server.grpc, "--tls-ca", FILES / "expired.pem")


def test_bad_files_stop_the_start(tmp_path):
    cert, key = (FILES / "server.pem").read_text(), (FILES / "server.key").read_text()
    for cert_text, key_text, cause in [
        (key, cert, "tls_cert=.*no PEM certificate"),
        (cert.replace("\nMII", "\nAAA"), key, "tls_cert="),
        (cert, "", "tls_key=.*no PEM private key"),
        (cert, key[:100], "END line is missing"),
        (cert, key.replace("PRIVATE", "ENCRYPTED PRIVATE"), "is encrypted"),
        (cert, (FILES / "ca.key").read_text(), "does not match"),
    ]:
        (FILES / "bad.pem").write_text(cert_text)
        (FILES / "bad.key").write_text(key_text)
        with pytest.raises(Failed, match=cause), serve_as(tmp_path, "bad"):
            pass
    assert not (tmp_path / "data").exists()


def test_every_command_takes_tls_and_a_token(server, grpc, sql, tmp_path):
    create = "CREATE TOKEN k FROM USER root; ALTER USER root PASS 'Secret-1'"
    own = FILES / "self-signed.pem"
    with serve_as(tmp_path, "self-signed") as source:
        token = run("sql", "-h", source.grpc, "--tls-ca", own, "-o", "csv", "-s", create).split()[1]
        flags = ["--tls-ca", own, "--token", token]
        (tmp_path / "rows.csv").write_text("ts,v\n2024-01-01T00:00:00Z,7\n")
        run("import", tmp_path / "rows.csv", "--into", "d.n", "-h", source.grpc, *flags)
        run("sql", "-s", "CREATE TOPIC t WITH META AS DATABASE d", "-h", source.grpc, *flags)
        row = run("subscribe", "t", "-g", "g", "--from", "earliest", "--limit", "1", "-h", source.grpc, *flags)
        assert json.loads(row)["row"]["v"] == 7
        run("bench", "write", "--tables", "2", "--rows", "5", "-h", source.grpc, *flags)

        replicate = ["replicate", "--topic", "t", "--until-end", "-p", "unused"]
        to_token = value(server.grpc, "--tls-ca", CA, statement="CREATE TOKEN k FROM USER root")
        run(*replicate, "--from", source.grpc, *flags, "--to", server.grpc, "--to-tls-ca", CA, "--to-token", to_token)
        assert value(server.grpc, "--tls-ca", CA, statement="SELECT v FROM d.n") == "7"
        plain = ["--to", grpc, "--to-password", "taosdata", "--group", "plain"]
        run(*replicate, "--from", f"https://{source.grpc}?ca={own}", "--token", token, *plain)
        assert sql("SELECT v FROM d.n") == [[7]]
