"""A server's PostgreSQL port, and the ways to reach it."""

import contextlib
import os
import platform
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import psycopg
from psycopg.conninfo import make_conninfo

import processes

HOST = "127.0.0.1"
# Bounds a hang.
PATIENCE_S = 60


@dataclass(frozen=True)
class Port:
    number: int
    http: str
    pid: int
    # The authority of the server's certificate, if it has TLS.
    ca: Path | None = None

    def options(self, database: str = "postgres", **changes: Any) -> dict[str, Any]:
        """libpq's connection options for root."""
        tls = {"sslmode": "verify-full", "sslrootcert": str(self.ca)} if self.ca else {}
        login = {"host": HOST, "port": self.number, "dbname": database, "user": "root", "password": "taosdata"}
        return login | tls | changes

    def dsn(self, database: str = "postgres", **changes: Any) -> str:
        return make_conninfo(**self.options(database, **changes))

    def url(self, database: str = "postgres", scheme: str = "postgresql") -> str:
        """For asyncpg, SQLAlchemy and pgcli."""
        tls = f"?sslmode=verify-full&sslrootcert={self.ca}" if self.ca else ""
        return f"{scheme}://root:taosdata@{HOST}:{self.number}/{database}{tls}"

    def connect(self, database: str = "postgres", **changes: Any) -> psycopg.Connection[Any]:
        """A connection of psycopg 3 with autocommit."""
        return psycopg.connect(**self.options(database, **{"autocommit": True} | changes))

    def start_psql(self, database: str, *args: str, **changes: Any) -> subprocess.Popen[str]:
        """psql with pipes for its input and both outputs."""
        root = Path(os.environ["TIDEMARK_TEST_POSTGRESQL"])
        libraries = [str(root / lib / f"{platform.machine()}-linux-gnu") for lib in ["usr/lib", "lib"]]
        command = [next(root.glob("usr/lib/postgresql/*/bin/psql")), "-Xw", "-d", self.dsn(database, **changes), *args]
        env = {"LD_LIBRARY_PATH": ":".join(libraries), "LC_ALL": "C.UTF-8"}
        pipe = subprocess.PIPE
        return subprocess.Popen(command, env=env, stdin=pipe, stdout=pipe, stderr=pipe, text=True)

    def psql(self, database: str, *args: str, script: str = "", **changes: Any) -> str:
        """The output of psql. Raises `processes.Failed` with its stderr if a statement or the login fails."""
        with self.start_psql(database, "-v", "ON_ERROR_STOP=1", *args, **changes) as process:
            try:
                output, errors = process.communicate(script, PATIENCE_S)
            finally:
                process.kill()
        if process.returncode:
            raise processes.Failed(errors)
        return output

    def node(self, file: str, database: str) -> None:
        """Runs a script beside this file with Node.js. node-postgres reads the login from the environment."""
        login = {"PGHOST": HOST, "PGPORT": str(self.number), "PGUSER": "root", "PGPASSWORD": "taosdata"}
        tls = {"PGSSLMODE": "verify-full", "NODE_EXTRA_CA_CERTS": str(self.ca)} if self.ca else {}
        env = os.environ | login | tls | {"PGDATABASE": database}
        command = [os.environ["TIDEMARK_TEST_NODE"], str(Path(__file__).with_name(file))]
        done = subprocess.run(command, env=env, capture_output=True, text=True, timeout=PATIENCE_S, check=False)
        assert done.returncode == 0, done.stdout + done.stderr


@contextlib.contextmanager
def serve(directory: Path, *, tls: bool = False, **settings: int | str) -> Iterator[Port]:
    """Another server. `settings` are those of the configuration file."""
    keys = Path(os.environ["TIDEMARK_TEST_SCRATCH"])
    args = ["--tls-cert", keys / "server.pem", "--tls-key", keys / "server.key"] if tls else []
    variables = [f"TIDEMARK_{name.upper()}={value}" for name, value in settings.items()]
    # The server also ends if a timeout kills the test.
    wrapper = ["setpriv", "--pdeathsig", "KILL", "env", *variables]
    with processes.serve(directory, "--postgres", f"{HOST}:0", *args, wrapper=wrapper) as server:
        number = int(server.listeners["postgres"].rpartition(":")[2])
        yield Port(number, server.http, server.process.pid, keys / "ca.pem" if tls else None)
