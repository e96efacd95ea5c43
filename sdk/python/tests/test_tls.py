"""The clients over HTTPS. The certificate comes from the openssl command."""

import asyncio
import contextlib
import socket
import ssl
import subprocess
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from drover import AsyncClient, Client
from drover._http import Pool
from drover._routing import NOT_SENT

from .mock_node import MockNode


class TLSTest(unittest.TestCase):
    def setUp(self) -> None:
        directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.cert, self.key = directory / "cert.pem", directory / "key.pem"
        request = "openssl req -x509 -nodes -newkey ed25519 -subj /CN=test"
        request += " -addext subjectAltName=IP:127.0.0.1,DNS:node.test"
        subprocess.run([*request.split(), "-out", self.cert, "-keyout", self.key], check=True, capture_output=True)
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(self.cert, self.key)
        self.node = MockNode(self, self.tls)

    def test_commands_reach_the_owner(self) -> None:
        owner = MockNode(self, self.tls)
        self.node.owner = owner.owner = owner.address
        with Client(self.node.address, ca_file=self.cert) as client:
            self.assertTrue(any(client.ask("t", "a", "add", 1) and owner.commands for _ in range(1000)))
        self.assertTrue(owner.commands[0].direct)

    def test_the_certificate_must_be_for_the_name(self) -> None:
        port = self.node.address.partition(":")[2]
        addresses = socket.getaddrinfo("127.0.0.1", port, type=socket.SOCK_STREAM)

        async def is_sent(name: str) -> bool:
            with contextlib.closing(Pool(ssl.create_default_context(cafile=self.cert), None)) as pool:
                return (await pool.get(f"{name}:{port}", "/healthz", 30)).status != NOT_SENT

        with mock.patch("socket.getaddrinfo", return_value=addresses):
            self.assertEqual([asyncio.run(is_sent(name)) for name in ("node.test", "other.test")], [True, False])

    def test_async_watch(self) -> None:
        async def first() -> object:
            async with (
                AsyncClient(self.node.address, ca_file=str(self.cert)) as client,
                contextlib.aclosing(client.watch("t", "a", "get")) as answers,
            ):
                return await anext(answers)

        self.node.streams = [b"data: 7\n\n"]
        self.assertEqual(asyncio.run(first()), 7)

    def test_a_failed_handshake_sends_nothing_and_names_the_next_step(self) -> None:
        plain = MockNode(self)
        plain.RequestHandlerClass = lambda peer, *_: (peer.recv(65536), peer.sendall(b"HTTP/1.1 400 Bad Request\r\n"))
        for node, text in ((self.node, "set ca_file"), (plain, "serves plain HTTP")):
            result = asyncio.run(Pool(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), None).get(node.address, "/", 30))
            self.assertEqual(result.status, NOT_SENT)
            self.assertIn(text, result.value["detail"])

    def test_an_unusable_ca_file_is_rejected_at_once(self) -> None:
        self.assertRaisesRegex(ValueError, "has no certificate", Client, ca_file=self.key)
        self.assertRaisesRegex(FileNotFoundError, "missing.pem", Client, ca_file=self.key.with_name("missing.pem"))
        self.assertRaisesRegex(ValueError, "need HTTPS", Client, "http://a:1", ca_file=self.cert)
        self.assertRaisesRegex(ValueError, "either", AsyncClient, ca_file=self.cert, tls=self.tls)
