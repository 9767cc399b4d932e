"""Reads the steps of a page of the manual. docs/testing.md has the conventions."""

import re
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass, replace
from textwrap import dedent

FENCE = re.compile(r"^( *)```(\w*)\n(.*?)^\1```$", re.DOTALL | re.MULTILINE)
# The build and the demo have tests of their own.
NOT_RUN = re.compile(r"(cargo|pip|tidemark demo)\b")


@dataclass(frozen=True)
class Step:
    # `sh`, `sql`, `python`, `file` or `webhook`.
    kind: str
    text: str
    line: int
    # What the page shows as the output.
    shown: str | None = None
    file_name: str = ""


def steps(page: str) -> list[Step]:
    found: list[Step] = []
    end, takes_output = 0, False
    for fence in FENCE.finditer(page):
        paragraph = page[end : fence.start()].strip().rpartition("\n\n")[2]
        language, text, line = fence[2], dedent(fence[3]), page.count("\n", 0, fence.start()) + 1
        end, before = fence.end(), len(found)
        saved = re.search(r"\b[Ss]ave\b[^.]*\bas\s+`([\w.-]+)`", paragraph)
        # Only Grafana expands `$__`.
        if "<!-- not run" in paragraph or "$__" in text:
            pass
        elif saved:
            found.append(Step("file", text, line, file_name=saved[1]))
        elif language == "text" and takes_output:
            found[-1] = replace(found[-1], shown=text)
        elif language == "json" and "receives" in paragraph:
            found.append(Step("webhook", text, line))
        elif language in ("sh", "bash", "shell"):
            found += [Step("sh", command, line) for command in commands(text) if not NOT_RUN.match(command)]
        elif language == "console":
            found += transcript(text, line)
        elif language == "sql":
            found += [Step("sql", part, line) for part in split_last_statement(text)]
        elif language == "python":
            found.append(Step("python", text, line))
        takes_output = len(found) > before and language not in ("console", "json") and not saved
    return found


def split_last_statement(script: str) -> list[str]:
    earlier, separator, last = script.rstrip().rpartition(";\n")
    return [earlier + separator, last] if earlier else [last]


def commands(script: str) -> Iterator[str]:
    while script := re.sub(r"\A(\s*#.*\n)*\s*", "", script):
        command, script = first_command(script)
        yield command


def transcript(text: str, line: int) -> Iterator[Step]:
    for part in re.split(r"^\$ ", text, flags=re.MULTILINE)[1:]:
        command, shown = first_command(part)
        if not NOT_RUN.match(command):
            yield Step("sh", command, line, shown if shown.strip() else None)


def first_command(script: str) -> tuple[str, str]:
    """The fewest lines that are complete for the shell, and the rest."""
    lines = script.splitlines(keepends=True)
    for count in range(1, len(lines) + 1):
        command = "".join(lines[:count]).rstrip()
        checked = subprocess.run(["bash", "-n"], input=command + "\n", capture_output=True, text=True, check=False)
        if not command.endswith("\\") and not checked.stderr:
            return command, "".join(lines[count:])
    raise ValueError(f"incomplete command: {script}")
