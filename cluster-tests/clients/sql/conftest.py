"""Fixtures of the SQL tests."""

import pytest

from .test_isolation import owned
from .test_sessions import connect_both


@pytest.fixture
def both():
    """A connection to Ebla and one to PostgreSQL."""
    return [*map(owned, connect_both())]
