"""The Python examples of the latest release's manual."""

import os
import re
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

from .resources import ROOT, directory
from .waiting import TIMEOUT_S

RECORDED = (ROOT / "cluster-tests/released/0.5.0/examples.md").read_text("utf-8")
EXAMPLES: dict[str, str] = dict(re.findall(r"```python (\w+)\n(.*?)```", RECORDED, re.DOTALL))

# An address or a path of the reader's machine.
PLACE = r'(?<=")(?:[\w.]+:\d{4}|/[^" ]+)(?=")'


def run_example(program: str, places: Mapping[str, str], cwd: str | Path | None = None, **variables: str) -> list[str]:
    """The lines that a program prints. `places` must say what stands for each address and path in it."""
    command = [sys.executable, "-c", re.sub(PLACE, lambda place: places[place[0]], program)]
    environment = os.environ | variables
    printed = subprocess.check_output(command, cwd=cwd or directory(), env=environment, text=True, timeout=TIMEOUT_S)
    return printed.splitlines()
