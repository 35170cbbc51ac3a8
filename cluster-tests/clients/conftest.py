"""The fixtures, and the rules of a run. Start it with scripts/clients.sh."""

import gc
import os
from collections.abc import Generator, Iterator

import pytest

from harness import EBLA, Dev
from harness.resources import scope, scopes

# These start first, so that no long file runs alone at the end.
LONGEST = [
    "sql/test_feeds.py",
    "sql/test_applications.py",
    "standby/test_faults.py",
    "standby/test_moments.py",
    "standby/test_roles.py",
    "replicas/test_access.py",
    "replicas/test_history.py",
    "sql/test_answers.py",
    "sql/test_large_writes.py",
    "sql/test_migrations.py",
    "sql/test_fast_path.py",
    "sql/test_derived.py",
    "test_openapi.py",
    "redis_api/test_port.py",
    "sql/test_limits.py",
    "sql/test_port.py",
    "sql/test_search.py",
    "replicas/test_faults.py",
    "test_tutorial.py",
    "replicas/test_many_users.py",
    "files/test_faults.py",
    "test_bigtable.py",
]


def pytest_configure() -> None:
    """Keeps the clients from the developer's accounts, clusters and proxies, and from metadata services."""
    prefixes = "AWS_", "GOOGLE_", "PG", "EBLA_ENDPOINTS", "EBLA_TLS", "EBLA_TOKEN"
    for name in [name for name in os.environ if name.startswith(prefixes) or name.lower().endswith("_proxy")]:
        del os.environ[name]
    os.environ.update(
        AWS_CONFIG_FILE=os.devnull,
        AWS_EC2_METADATA_DISABLED="true",
        AWS_SHARED_CREDENTIALS_FILE=os.devnull,
        GRPC_ENABLE_FORK_SUPPORT="0",
        NO_GCE_CHECK="true",
    )
    if not os.access(EBLA, os.X_OK):
        raise pytest.UsageError(f"{EBLA} is missing: run `make build`, or set EBLA_BIN")


@pytest.fixture(scope="module", autouse=True)
def module_scope() -> Iterator[None]:
    with scope():
        yield


@pytest.fixture(scope="class", autouse=True)
def class_scope() -> Iterator[None]:
    with scope():
        yield


@pytest.fixture(autouse=True)
def function_scope() -> Iterator[None]:
    with scope():
        yield


@pytest.fixture
def dev() -> Dev:
    """A new cluster with one tablet server."""
    return Dev()


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Each process imports all clients. Their objects live until it ends, so the garbage collector skips them."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    ranks = {file: rank for rank, file in enumerate(LONGEST)}
    items.sort(key=lambda item: ranks.get(item.nodeid.partition("::")[0], len(ranks)))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Shows the end of each process's log with a failure."""
    report = yield
    if report.failed:
        for log in sorted(log for owner in scopes for log in owner.logs if log.exists()):
            report.sections.append((str(log), "\n".join(log.read_text(errors="replace").splitlines()[-15:])))
    return report


def pytest_sessionfinish(session: pytest.Session) -> None:
    """Fails a run that has skipped a test."""
    reporter = session.config.pluginmanager.get_plugin("terminalreporter")
    if reporter and any("skipped" in outcome or "xfailed" in outcome for outcome in reporter.stats):
        reporter.write_line("\nA skip fails the run: install what the test needs in scripts/deps.sh.", red=True)
        session.exitstatus = session.exitstatus or pytest.ExitCode.TESTS_FAILED
