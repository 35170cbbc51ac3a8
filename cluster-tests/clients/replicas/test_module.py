"""What needs no browser of /v1/replica.js. scripts/browser-check.sh tests the rest."""

from harness import ROOT


def test_the_module_is_small():
    assert (ROOT / "layers/replica/js/replica.js").stat().st_size < 40_000
