"""The Python examples of each page run in order, as one script, against an empty cluster.

A block that cannot run here is fenced as `py` instead of `python`.
"""

import os
import re
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest

TOP = Path(__file__).parents[3]


def examples(page):
    blocks = re.findall(r"```python\n(.*?)```", page.read_text(encoding="utf-8"), re.DOTALL)
    return "\n".join(map(textwrap.dedent, blocks))


PAGES = list(filter(examples, [TOP / "client/python/README.md", *sorted(TOP.glob("docs/*/python*.md"))]))
assert len(PAGES) >= 4


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(TOP)))
def test_examples(page, new_cluster, tmp_path):
    script = examples(page)
    (tmp_path / "example.py").write_text(script, encoding="utf-8")
    runner = ["-m", "pytest"] if "def test_" in script else []
    with new_cluster() as cluster:
        subprocess.run([sys.executable, *runner, "example.py"], cwd=tmp_path, env=os.environ | cluster.env, check=True)
