"""An application worker that a test drives step by step, over the JSON API of a cluster."""
import http.client
import json
import urllib.error
import urllib.request
from typing import Any

from tests.system.lib import checks


def post(address, path, body, token="", headers=None):
    """Returns the HTTP status and the JSON body of the response."""
    request = urllib.request.Request(f"http://{address}/v1/{path}", json.dumps(body).encode(), {
        "Content-Type": "application/json", **({"Authorization": f"Bearer {token}"} if token else {}),
        **(headers or {})})
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60) as response:
            return response.status, json.load(response)
    except urllib.error.HTTPError as e:
        return e.code, json.load(e)


class TaskWorker:
    def __init__(self, address, tasks, token="", **description):
        self.address = address
        self.token = token
        self.request = {"tasks": tasks, **description}
        self.received = []
        self.id = ""
        self.drained = False

    def __enter__(self):
        self.poll(no_wait=True)
        self.poll(no_wait=True)
        return self

    def __exit__(self, *_):
        self.poll(leaving=True, no_wait=True)

    def poll(self, **more):
        """As the protocol requires, repeats a poll that the node could not confirm within a heartbeat interval."""
        status, response = 0, {}

        def is_answered():
            nonlocal status, response
            status, response = post(self.address, "workers/poll", self.request | more, self.token)
            return status not in (503, 504)

        if not checks.poll_for(is_answered, 20) or status != 200:
            raise checks.Abort(f"poll: {response}")
        self.request["cursor"] = response["cursor"]
        self.id = response["worker_id"]
        self.drained = response.get("drained", False)
        self.received += response["assignments"]

    def send(self, **body: Any) -> list[dict[str, Any]]:
        """Calls ReportTasks, repeats the call after a temporary error, and returns its results."""
        def once() -> Any:
            answer = post(self.address, "workers/report", {"cursor": self.request["cursor"], **body}, self.token)
            return answer[0] < 500 and answer

        status, response = checks.wait_for(once, 60)
        if status != 200:
            raise checks.Abort(f"report: {response}")
        return list(response["results"])

    def open_lifeline(self, port=0, headers=None):
        """Returns the connection and the response. `port` replaces the connection's own port in the request."""
        connection = http.client.HTTPConnection(self.address, timeout=60)
        connection.connect()
        body = {"cursor": self.request["cursor"], "port": port or connection.sock.getsockname()[1]}
        connection.request("POST", "/v1/workers/lifeline", json.dumps(body),
                           {"Content-Type": "application/json", **(headers or {})})
        return connection, json.load(connection.getresponse())

    def crash(self):
        """Ends like a process that is killed while it has a lifeline."""
        connection, response = self.open_lifeline()
        if not response.get("accepted"):
            raise checks.Abort(f"lifeline: {response}")
        connection.close()

    def take(self):
        """Waits for an assignment and returns it."""
        if not checks.poll_for(lambda: self.received or self.poll() or self.received, 20):
            raise checks.Abort("no task was assigned")
        return self.received.pop(0)

    def report(self, assignments, outcome, **fields):
        self.poll(reports=[{"attempt": a["attempt"], "outcome": f"ATTEMPT_OUTCOME_{outcome}", "started": True,
                            **fields} for a in assignments])

    def submit_child(self, assignment: dict[str, Any], spec: dict[str, Any], token: str) -> str:
        """Submits a job as the handler of the assignment would, and returns its id."""
        attempt = assignment["attempt"]
        parent = {"job_id": attempt["job_id"], "fencing_token": attempt["fencing_token"], "key": "first"}
        status, response = post(self.address, "jobs", {"spec": spec, "parent": parent}, token)
        if status >= 300:
            raise checks.Abort(f"submit: {response}")
        return str(response["job_id"])

    def finish(self, outcome, **fields):
        """Takes one assignment, reports it and returns it."""
        assignment = self.take()
        self.report([assignment], outcome, **fields)
        return assignment
