"""Fails if selecting one package changes the features or flags of a dependency, which Cargo would compile again."""

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

ROOT = Path(__file__).parents[2]
HACK = "tidemark-workspace-hack"

# The features of each package, by the manifest section that reaches it and its name with the version.
Features = dict[tuple[str, str], list[str]]


def cargo(*arguments: str) -> Any:
    # Only the unit graph tells build dependencies from the others. It is unstable, but nothing is compiled here.
    environment = os.environ | {"RUSTC_BOOTSTRAP": "1"}
    return json.loads(subprocess.check_output(["cargo", *arguments, "--locked", "--quiet"], cwd=ROOT, env=environment))


def features(*command: str) -> Features:
    units = cargo(*command, "--unit-graph", "-Zunstable-options", "--target=host-tuple")["units"]
    return {
        ("dependencies" if unit["platform"] else "build-dependencies", unit["pkg_id"].split("#")[-1]): unit["features"]
        for unit in units
        if unit["pkg_id"].startswith("registry") and unit["target"]["kind"] != ["custom-build"]
    }


def main() -> None:
    workspace = features("test", "--workspace")
    problems: dict[tuple[str, str], str] = {}
    for package in cargo("metadata", "--no-deps", "--format-version=1")["packages"]:
        # Packages that are also built outside the workspace have workspace-hack only as a dev-dependency.
        is_normal = any(used["name"] == HACK and used["kind"] is None for used in package["dependencies"])
        for command in ["test", "build"] if is_normal else ["test"]:
            selected = features(command, "--package", package["name"])
            for (section, name), enabled in selected.items():
                if enabled != workspace[section, name]:
                    problems.setdefault((section, name), package["name"])
                # One build serves both sections, and its LTO flags differ once only build scripts and macros use it.
                if ("dependencies", name) not in selected and enabled == workspace.get(("dependencies", name)):
                    problems.setdefault(("dependencies", name), package["name"])
    for (section, name), package in sorted(problems.items()):
        print(f"[{section}] {name} needs {json.dumps(workspace[section, name])}, which -p {package} changes")
    if problems:
        sys.exit(f"add these to base/workspace-hack/Cargo.toml, or make the package depend on {HACK}")


if __name__ == "__main__":
    main()
