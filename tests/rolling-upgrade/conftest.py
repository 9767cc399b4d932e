"""Gives each case a cluster of the old release, and reports its logs if the case fails."""

import signal
from contextlib import ExitStack
from pathlib import Path

import pytest

# Before the imports, so that failed assertions in these modules show their values.
pytest.register_assert_rewrite(*(path.stem for path in Path(__file__).parent.glob("*.py") if path.stem != "conftest"))

from cluster import Cluster  # noqa: E402
from load import Load  # noqa: E402
from processes import assert_no_panic  # noqa: E402

LOG_TAIL_LINES = 25

# As after Ctrl-C, the fixtures then stop their processes.
signal.signal(signal.SIGTERM, signal.default_int_handler)


@pytest.fixture
def cluster(request, tmp_path):
    markers = {marker.name for marker in request.node.iter_markers()}
    with ExitStack() as stack:
        yield Cluster(tmp_path, stack, has_proxies="proxies" in markers, at_level_11="level_11" in markers)
    for log in tmp_path.glob("*.log"):
        assert_no_panic(log.read_text(errors="replace"))


@pytest.fixture
def load(cluster):
    """All workloads. A case ends with `load.verify()`."""
    with Load(cluster) as load:
        yield load


def pytest_configure(config):
    config.addinivalue_line("markers", "proxies: the nodes reach each other through proxies")
    config.addinivalue_line("markers", "level_11: the cluster starts at level 11")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    report = yield
    directory = (item.funcargs or {}).get("tmp_path")
    if report.failed and directory:
        for log in sorted(directory.glob("*.log")):
            tail = log.read_text(errors="replace").splitlines()[-LOG_TAIL_LINES:]
            report.sections.append((str(log), "\n".join(tail)))
    return report
