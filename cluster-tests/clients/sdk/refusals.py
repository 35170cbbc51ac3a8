"""The errors that calls of the Python package raise."""

import ebla
import pytest


def failure(call, *arguments, **options):
    with pytest.raises(ebla.EblaError) as caught:
        call(*arguments, **options)
    return caught.value


def reason(call, *arguments, **options):
    return failure(call, *arguments, **options).reason
