"""What several test modules share."""

import json
import runpy
import threading
import unittest
from pathlib import Path
from typing import Any

from drover import App, Service
from drover._server import Server

SDK = Path(__file__).resolve().parents[1]


def conformance_service() -> Service[Any]:
    return runpy.run_path(str(SDK / "conformance" / "service.py"))["service"]


def shared_file(name: str) -> Any:
    return json.loads((SDK.parent / "conformance" / name).read_bytes())


def serve(test: unittest.TestCase, app: App) -> tuple[Server, int]:
    """Serves on a free port until the test ends."""
    server = Server(app._respond, app._stop_effects, "127.0.0.1", 0)
    thread = threading.Thread(target=server.run)
    thread.start()
    test.addCleanup(thread.join)
    test.addCleanup(server.stop)
    return server, int(server.url.rpartition(":")[2])
