"""The client that sdk/conformance drives. Its README has the format of the lines."""

import json
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from drover import Client, DroverError, Unavailable, UnknownOutcome


def call(client: Client, id: str, timeout: int) -> str:
    try:
        return json.dumps(client.ask("counter", id, "add", 1, timeout=timeout / 1000), separators=(",", ":"))
    except UnknownOutcome:
        return "unknown"
    except DroverError as error:
        return "unavailable" if isinstance(error, Unavailable) else "rejected"


with Client(sys.argv[1:]) as client:
    for line in sys.stdin.buffer:
        print(call(client, **json.loads(line)), flush=True)
