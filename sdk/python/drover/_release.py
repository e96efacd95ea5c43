"""Names the release of a service that has none of its own."""

import contextlib
import hashlib
import os
import sys
import sysconfig
from collections.abc import Iterable
from pathlib import Path


def default_release(own_modules: Iterable[str]) -> str:
    """Returns a hash of the loaded modules. Of the standard library and installed packages, only the packages of
    `own_modules` count."""
    own = {name.partition(".")[0] for name in own_modules} - {"drover"}
    standard = sysconfig.get_path("stdlib") + os.sep
    digests = set()
    for name, module in sys.modules.copy().items():
        with contextlib.suppress(OSError, TypeError, KeyError):
            path = Path(vars(module)["__file__"])
            installed = str(path).startswith(standard) or not {"site-packages", "dist-packages"}.isdisjoint(path.parts)
            if not installed or name.partition(".")[0] in own:
                digests.add(hashlib.sha256(path.read_bytes()).digest())
    return hashlib.sha256(b"".join(sorted(digests))).hexdigest()[:12]
