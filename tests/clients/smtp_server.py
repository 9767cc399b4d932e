"""A mail server on loopback that delivers nothing: `smtp_server.py PORT {none | starttls | tls}`.

It appends each e-mail to `mails.jsonl`, as Python's parser reads it. With TLS it uses `server.pem` and `server.key`,
and requires the login of `ann`. While the file `reply` exists, its text refuses every e-mail.
"""

import asyncio
import email
import email.policy
import json
import ssl
import sys
from pathlib import Path

from aiosmtpd.smtp import SMTP, AuthResult, Envelope, LoginPassword, Session


class Handler:
    async def handle_DATA(self, server: SMTP, session: Session, envelope: Envelope) -> str:
        if Path("reply").exists():
            return Path("reply").read_text()
        message = email.message_from_bytes(envelope.original_content or b"", policy=email.policy.default)
        mail = {
            "recipients": envelope.rcpt_tos,
            "headers": sorted(message.keys()),
            "subject": str(message["Subject"]),
            "lines": message.get_content().rstrip().splitlines(),
        }
        with Path("mails.jsonl").open("a") as file:
            file.write(json.dumps(mail) + "\n")
        return "250 OK"


def authenticate(server: SMTP, session: Session, envelope: Envelope, mechanism: str, data: LoginPassword) -> AuthResult:
    return AuthResult(success=(data.login, data.password) == (b"ann", b"hush"), handled=False)


async def main(port: int, security: str) -> None:
    context = None
    if security != "none":
        context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        context.load_cert_chain("server.pem", "server.key")

    def connection() -> SMTP:
        return SMTP(
            Handler(),
            hostname="localhost",
            tls_context=context if security == "starttls" else None,
            require_starttls=security == "starttls",
            authenticator=authenticate,
            auth_required=security != "none",
            # aiosmtpd counts only STARTTLS as TLS.
            auth_require_tls=security != "tls",
        )

    implicit = context if security == "tls" else None
    server = await asyncio.get_running_loop().create_server(connection, "127.0.0.1", port, ssl=implicit)
    print("accepting mail", flush=True)
    await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(main(int(sys.argv[1]), sys.argv[2]))
