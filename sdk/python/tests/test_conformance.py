"""Runs sdk/conformance/cases.json through the built-in server and both adapters."""

import asyncio
import base64
import http.client
import io
import json
import unittest
from collections.abc import Callable
from dataclasses import make_dataclass
from typing import Any
from wsgiref.util import setup_testing_defaults
from wsgiref.validate import validator

from drover import App, Service
from drover._app import parse_secrets

from .support import conformance_service, serve, shared_file


def comparable(answer: dict[str, Any]) -> str:
    for entity in answer.get("entities", ()):
        if "state" not in entity:
            entity.pop("version", None)
        for outcome in entity.get("turns", ()):
            outcome.update({key: "" for key in ("bad", "failed") if key in outcome})
    return json.dumps(answer, sort_keys=True)


class ConformanceTest(unittest.TestCase):
    def setUp(self) -> None:
        self.app = App(conformance_service(), secrets=[])

    def check(self, post: Callable[[bytes], tuple[int, bytes]]) -> None:
        with self.assertLogs("drover") as logs:
            for case in shared_file("cases.json"):
                with self.subTest(case["name"]):
                    status, body = post(json.dumps(case["request"]).encode())
                    self.assertEqual(status != 200, case.get("error", False), body)
                    if status == 200:
                        self.assertEqual(comparable(json.loads(body)), comparable(case["answer"]))
        self.assertRegex(logs.output[0], r"(?s)command 'fail' of conformance 'a' failed\nTraceback.*boom")
        for body in (b"", b"[]", b"{}", b"\xff", b"[" * 100_000, b'{"v":1,"op":"turns","type":"t","entities":[1]}'):
            self.assertEqual(post(body)[0], 400, body[:50])

    def test_secret_files(self) -> None:
        for case in shared_file("secrets.json"):
            secrets = parse_secrets(base64.b64decode(case["base64"])) or []
            self.assertEqual([secret.decode() for secret in secrets], case["secrets"], case["name"])

    def test_a_sync_effect_sees_its_cancellation(self) -> None:
        service = Service("t", make_dataclass("State", []))
        service.effect(name="block")(lambda effect: effect.cancelled.wait(30))
        app, request = App(service, secrets=[]), b'{"v":1,"op":"effect","type":"t","id":"a","name":"block","key":"k"'
        self.assertEqual(app._respond(request + b',"timeout":10}', b""), (200, b'{"value":true}'))

        received, sent = asyncio.Queue(), asyncio.Queue()
        received.put_nowait({"type": "http.request", "body": request + b"}"})
        received.put_nowait({"type": "http.disconnect"})
        asyncio.run(app.asgi({"type": "http", "method": "POST", "path": "/", "headers": []}, received.get, sent.put))
        self.assertEqual((sent.get_nowait()["status"], sent.get_nowait()["body"]), (200, b'{"value":true}'))

    def test_server(self) -> None:
        connection = http.client.HTTPConnection("127.0.0.1", serve(self, self.app)[1])
        self.addCleanup(connection.close)

        def post(body: bytes) -> tuple[int, bytes]:
            connection.request("POST", "/", body)
            response = connection.getresponse()
            return response.status, response.read()

        self.check(post)

    def test_wsgi(self) -> None:
        def post(body: bytes) -> tuple[int, bytes]:
            environ = {"REQUEST_METHOD": "POST", "CONTENT_LENGTH": str(len(body)), "QUERY_STRING": ""}
            setup_testing_defaults(environ)
            environ["wsgi.input"] = io.BytesIO(body)
            statuses = []
            chunks = validator(self.app.wsgi)(environ, lambda status, _: statuses.append(int(status[:3])))
            answer = b"".join(chunks)
            chunks.close()
            return statuses[0], answer

        self.check(post)

    def test_asgi(self) -> None:
        async def post(body: bytes) -> tuple[int, bytes]:
            received, sent = asyncio.Queue(), asyncio.Queue()
            received.put_nowait({"type": "http.request", "body": body[:5], "more_body": True})
            received.put_nowait({"type": "http.request", "body": body[5:]})
            await self.app.asgi({"type": "http", "method": "POST", "path": "/", "headers": []}, received.get, sent.put)
            return sent.get_nowait()["status"], sent.get_nowait()["body"]

        with asyncio.Runner() as runner:
            self.check(lambda body: runner.run(post(body)))
