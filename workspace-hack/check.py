"""Fails if selecting one package changes the features of a dependency, which Cargo would then compile again."""

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

ROOT = Path(__file__).parents[1]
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
            for key, enabled in features(command, "--package", package["name"]).items():
                if enabled != workspace[key]:
                    problems.setdefault(key, package["name"])
    for (section, name), package in sorted(problems.items()):
        print(f"[{section}] {name} needs {json.dumps(workspace[section, name])}, which -p {package} changes")
    if problems:
        sys.exit(f"add these to workspace-hack/Cargo.toml, or make the package depend on {HACK}")


if __name__ == "__main__":
    main()
