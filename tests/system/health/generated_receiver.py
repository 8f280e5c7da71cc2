"""Receives the notifications and the HTTP jobs of a generated sequence: generated_receiver.py PORT DIRECTORY LEDGER.

It is a process of its own, so that virtual time stands still while it handles a request.
"""
import http.server
import json
import pathlib
import sys

DIRECTORY, LEDGER = map(pathlib.Path, sys.argv[2:])


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):  # pylint: disable=invalid-name
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        kind, _, name = self.path[1:].partition("/")
        fails = kind == "job" and (DIRECTORY / f"broken-{name}").exists()
        with open(LEDGER if kind == "job" else DIRECTORY / "notifications", "a", encoding="utf-8") as f:
            print(f"http {int(fails)}" if kind == "job" else json.dumps({"to": name, **json.loads(body)}), file=f)
        self.send_response(500 if fails else 204)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_):  # pylint: disable=arguments-differ
        pass


class Server(http.server.HTTPServer):
    # The kernel repeats a connection attempt beyond the backlog in real time, after the job's virtual timeout.
    request_queue_size = 128


if __name__ == "__main__":
    server = Server(("127.0.0.1", int(sys.argv[1])), Handler)
    while True:
        server.handle_request()
