"""`evictd doctor` does not report its own delays as engine timeouts."""

import json
import socket
import threading
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingUnixStreamServer

import pytest
from tests.integration.doctor_runs import AS_CURRENT_USER, parse_findings, run_cli

STALL_BEFORE_PROBE = """
import time
from evictd.interfaces.doctor import run
from evictd.interfaces.doctor.probes.engine_api import CALL_SECONDS

async def stall_and_probe(*arguments, probe=run.{name}):
    time.sleep(CALL_SECONDS + 1.5)
    return await probe(*arguments)

run.{name} = stall_and_probe
"""
"""Blocks the event loop for longer than the engine's timeout, which aiohttp rounds up."""


class IdleEngine(BaseHTTPRequestHandler):
    def do_GET(self):
        path = self.path.partition("?")[0]
        is_list = path.endswith(("/containers/json", "/images/json"))
        body = json.dumps([] if is_list else {"ApiVersion": "1.45", "Version": "28.0.0"}).encode()
        self.send_response(404 if "0" * 64 in path else 200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_DELETE = do_GET

    def log_message(self, *_):
        pass


@pytest.mark.parametrize("probe", ["list_containers", "probe_logs", "gather_broker_facts"])
def test_stall_in_another_probe_is_not_an_engine_timeout(tmp_path, probe):
    program = STALL_BEFORE_PROBE.format(name=probe) + AS_CURRENT_USER
    with ThreadingUnixStreamServer(str(tmp_path / "engine.sock"), IdleEngine) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            findings = parse_findings(run_cli(tmp_path, "-o", "json", program=program))
        finally:
            server.shutdown()
    (engine,) = findings["engine"]
    assert engine["state"] == "ok", engine
    assert "28.0.0" in engine["text"]


def test_hung_engine_is_not_asked_for_containers_and_logs(tmp_path):
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(tmp_path / "engine.sock"))
        listener.listen()
        (engine,) = parse_findings(run_cli(tmp_path, "-o", "json"))["engine"]
        assert "is not responding" in engine["text"]
        listener.setblocking(False)
        requests = []
        while True:
            try:
                connection, _ = listener.accept()
            except BlockingIOError:
                break
            with connection:
                requests.append(connection.recv(4096))
    contact, threshold_sample = (request.split()[1].decode() for request in requests if request)
    assert (contact, threshold_sample) == (f"/containers/{'0' * 64}/json", "/version")
