"""Prints the licence notices of the third-party code that is linked into the `tidemark` binary."""

import json
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

ROOT = Path(__file__).parent.parent
NOTICE_NAME = re.compile(r"licen[cs]e|copying|copyright|notice|unlicense", re.IGNORECASE)
HEADER = """\
Third-party software in Tidemark

The binary contains the Rust standard library (MIT OR Apache-2.0, copyright The Rust Project Contributors) and the
crates below, with the C libraries that they bundle. All are unmodified. The source code of each crate, including
those under MPL-2.0, is available from crates.io under its name and version.

The licence files of the crates follow the list. Where a crate ships none, the standard text of its licence applies,
with its authors as the copyright holders.
"""

Package = dict[str, Any]


def cargo(*arguments: str) -> str:
    return subprocess.check_output(["cargo", *arguments, "--locked"], cwd=ROOT, encoding="utf-8")


def linked_packages() -> list[Package]:
    # `cargo metadata` alone would include the features and dependencies of the tests.
    tree = cargo("tree", "--package=tidemark", "--edges=normal,no-proc-macro", "--prefix=none")
    linked = set(re.findall(r"^(\S+) v(\S+)", tree, re.MULTILINE))
    packages = json.loads(cargo("metadata", "--format-version=1", "--filter-platform=host-tuple"))["packages"]
    return [package for package in packages if package["source"] and (package["name"], package["version"]) in linked]


def notice_files(directory: Path) -> list[Path]:
    """Includes subdirectories, where bundled C libraries keep theirs."""
    files = (file for file in directory.rglob("*") if NOTICE_NAME.match(file.name) and file.is_file())
    return sorted(file for file in files if file.suffix not in {".rs", ".c", ".h", ".py", ".pl", ".sh"})


def main() -> None:
    lines = [HEADER]
    files_by_text: dict[str, list[str]] = {}
    for package in linked_packages():
        name = f"{package['name']} {package['version']}"
        lines.append(f"{name}: {package['license']}")
        if package["authors"]:
            lines.append(f"    Authors: {', '.join(package['authors'])}")
        directory = Path(package["manifest_path"]).parent
        for file in notice_files(directory):
            text = file.read_text(encoding="utf-8", errors="replace").strip("\n")
            files_by_text.setdefault(text, []).append(f"{name}: {file.relative_to(directory)}")
    for text, files in files_by_text.items():
        lines += ["", "=" * 80, *files, "-" * 80, text]
    sys.stdout.buffer.write("\n".join([*lines, ""]).encode())


if __name__ == "__main__":
    main()
