"""Receivers of webhooks and mails on loopback, inside the test's own process."""
import http.server
import socketserver
import threading

from tests.system.lib.checks import patience


class Request:
    def __init__(self, method, path, headers, body):
        self.method, self.path, self.headers, self.body = method, path, headers, body


class Server(http.server.ThreadingHTTPServer):
    request_queue_size = 128  # With the default of 5, connections in a burst are delayed by a second or more.


class Receiver:
    """Remembers all requests. Each path is answered with 204 until answer() says otherwise."""

    def __init__(self, address="127.0.0.1", port=0):
        receiver = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self):  # pylint: disable=invalid-name
                body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                request = Request(self.command, self.path, dict(self.headers), body)
                receiver.requests.append(request)
                held = receiver.held.get(self.path)
                if held:
                    held.wait(30 * patience())
                matches, status = receiver.conditions.get(self.path, (None, 0))
                codes = [status] if matches and matches(request) else receiver.answers.get(self.path, [204])
                code = codes.pop(0) if len(codes) > 1 else codes[0]
                try:
                    self.send_response(code)
                    self.send_header("Content-Length", "0")
                    self.end_headers()
                except OSError:
                    pass  # whoever asked is gone

            do_GET = do_PUT = do_POST

            def log_message(self, *_):  # pylint: disable=arguments-differ
                pass

        self.requests = []
        self.answers = {}
        self.conditions = {}
        self.held = {}
        self.server = Server((address, port), Handler)
        self.server.daemon_threads = True
        self.url = f"http://{address}:{self.server.server_address[1]}"
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def __str__(self):
        return ", ".join(f"{r.method} {r.path}" for r in self.requests) or "no requests"

    def answer(self, path, *codes):
        """The next requests get these codes, all later ones the last of them."""
        self.answers[path] = list(codes)

    def answer_if(self, path, matches, status):
        """Responds with this status to the requests for which `matches` returns true, regardless of answer()."""
        self.conditions[path] = matches, status

    def hold(self, path):
        """Requests there are taken, and get no answer until release()."""
        self.held[path] = threading.Event()

    def release(self, path):
        self.held.pop(path).set()

    def of(self, path):
        return [r for r in self.requests if r.path == path]


class MailServer:
    """As much of SMTP (RFC 5321) as a client needs that sends one mail after the other."""

    def __init__(self):
        mails = self.mails = []  # (sender, [receivers], text)

        class Handler(socketserver.StreamRequestHandler):
            def say(self, line):
                self.wfile.write(line.encode() + b"\r\n")

            def take(self):
                lines = []
                while (line := self.rfile.readline()) not in (b".\r\n", b""):
                    lines.append(line[1:] if line.startswith(b".") else line)
                return b"".join(lines)

            def handle(self):
                sender, to = "", []
                self.say("220 here")
                while line := self.rfile.readline().decode().strip():
                    word = line.split(":")[0].split(" ")[0].upper()
                    if word == "MAIL":
                        sender, to = line.split("<")[1].split(">")[0], []
                    elif word == "RCPT":
                        to.append(line.split("<")[1].split(">")[0])
                    elif word == "DATA":
                        self.say("354 go on")
                        mails.append((sender, to, self.take()))
                    self.say("221 bye" if word == "QUIT" else "250 good")
                    if word == "QUIT":
                        break

        self.server = socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler)
        self.server.daemon_threads = True
        self.url = f"smtp://127.0.0.1:{self.server.server_address[1]}"
        threading.Thread(target=self.server.serve_forever, daemon=True).start()
