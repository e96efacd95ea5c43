import os
import socket
from pathlib import Path

from drover import Shard, Worker


def handle(shard: Shard) -> None:
    """Runs in a thread for each shard. Its return lets the next owner start."""
    print(f"shard {shard.id} starts with epoch {shard.epoch}", flush=True)
    shard.set_load("cost", 500 if shard.id % 3 == 0 else 100)  # Report what the work really costs.
    while shard.wait(1):
        pass  # Do the work here, and let your store reject a lower epoch than it has seen.
    print(f"shard {shard.id} stops", flush=True)


if __name__ == "__main__":
    nodes = os.environ.get("DROVER_ADDRESS", "127.0.0.1:8080").split(",")
    name = os.environ.get("DROVER_WORKER") or socket.gethostname()
    token_file, ca_file = os.environ.get("DROVER_TOKEN_FILE"), os.environ.get("DROVER_CA_FILE") or None
    token = Path(token_file).read_text if token_file else os.environ.get("DROVER_TOKEN")  # a function is called again
    Worker(nodes, "__NAME__", name, handle, token=token, ca_file=ca_file).run()
