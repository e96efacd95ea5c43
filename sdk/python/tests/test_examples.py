"""Runs the template's tests and the examples of the manual."""

import contextlib
import io
import re
import runpy
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

import drover

from .mock_node import MockNode, problem
from .support import SDK


class ExamplesTest(unittest.TestCase):
    def setUp(self) -> None:
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def test_the_template_needs_no_installation(self) -> None:
        project = shutil.copytree(SDK / "template", self.directory / "cart")
        shutil.copytree(Path(drover.__file__).parent, project / "drover")
        result = subprocess.run([sys.executable, "-ES", "-m", "unittest"], cwd=project, capture_output=True, text=True)
        self.assertRegex(result.stderr, r"Ran 2 tests.*\n\nOK")

    def test_the_manual(self) -> None:
        """The blocks of the page form one program. Its comments of the form `# prints: ...` are the output."""
        node = MockNode(self)
        empty = problem(422, "entity-error", code="empty", detail="the cart is empty")
        node.script = [(200, 2), (200, {"tea": 2}), empty, (200, {"ids": ["ada"]})] + [(200, 1)] * 100
        node.streams = [b'data: {"tea":2}\n\n']
        page = (SDK.parents[1] / "docs" / "services" / "python.md").read_text(encoding="utf-8")
        program = "\n".join(re.findall(r"(?ms)^```python\n(.*?)^```", page)).replace("127.0.0.1:8080", node.address)
        path = self.directory / "manual.py"
        path.write_text(program, encoding="utf-8")
        with contextlib.redirect_stdout(io.StringIO()) as output:
            runpy.run_path(str(path), run_name="manual")
        self.assertEqual(output.getvalue().splitlines(), re.findall(r"# prints: (.*)", program))
        self.assertEqual(len(node.commands), 103)
