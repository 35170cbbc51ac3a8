"""Fixtures for the tests of the Python package."""

import pytest


@pytest.fixture
def t(db, request):
    db.create_table(name := request.node.name[5:40])
    return name
