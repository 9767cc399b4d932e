"""Writes the wheel for `packaging/build`. Usage: build_wheel.py FILES VERSION MACHINE OUTPUT_DIRECTORY

FILES is the directory with the binary and its licences. The wheel has no Python code: pip puts the binary in `bin/`.
"""

import base64
import hashlib
import os
import stat
import sys
import time
from pathlib import Path
from zipfile import ZIP_DEFLATED, ZipFile, ZipInfo

LICENCE_FILES = ["LICENSE", "THIRD-PARTY-NOTICES"]
# A ZIP file cannot hold a time before 1980.
EARLIEST_ZIP_TIME = 315_532_800
METADATA = """\
Metadata-Version: 2.4
Name: tidemark
Version: {version}
Summary: A time-series database whose write-ahead log is also its message queue
License-Expression: Apache-2.0
{licence_files}
Description-Content-Type: text/markdown

This wheel installs the program `tidemark`, which needs the system's glibc and OpenSSL 3. Try `tidemark demo`.
"""
WHEEL = """\
Wheel-Version: 1.0
Generator: tidemark
Root-Is-Purelib: false
Tag: {tag}
"""


def record_line(path: str, content: bytes) -> str:
    digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
    return f"{path},sha256={digest},{len(content)}\n"


def main() -> None:
    files, version, machine, output = Path(sys.argv[1]), sys.argv[2], sys.argv[3], Path(sys.argv[4])
    # Not `manylinux`, which would promise that the binary does not need the system's OpenSSL.
    tag = f"py3-none-linux_{machine}"
    program = f"tidemark-{version}.data/scripts/tidemark"
    info = f"tidemark-{version}.dist-info"
    licence_files = "\n".join(f"License-File: {name}" for name in LICENCE_FILES)
    contents = {
        program: (files / "tidemark").read_bytes(),
        **{f"{info}/licenses/{name}": (files / name).read_bytes() for name in LICENCE_FILES},
        f"{info}/METADATA": METADATA.format(version=version, licence_files=licence_files).encode(),
        f"{info}/WHEEL": WHEEL.format(tag=tag).encode(),
    }
    record = "".join(record_line(path, content) for path, content in contents.items())
    contents[f"{info}/RECORD"] = f"{record}{info}/RECORD,,\n".encode()

    modified = time.gmtime(max(int(os.environ["SOURCE_DATE_EPOCH"]), EARLIEST_ZIP_TIME))[:6]
    with ZipFile(output / f"tidemark-{version}-{tag}.whl", "w") as wheel:
        for path, content in contents.items():
            entry = ZipInfo(path, modified)
            entry.external_attr = (stat.S_IFREG | (0o755 if path == program else 0o644)) << 16
            wheel.writestr(entry, content, ZIP_DEFLATED)


if __name__ == "__main__":
    main()
