"""The fixture that the parts of a system test share: a cluster, and the usual ways to run commands and jobs on it."""
import json
import pathlib

from tests.system.lib import rpc
from tests.system.lib.checks import wait_for
from tests.system.lib.cluster import Cluster


class Fixture:
    """Takes the arguments of Cluster. A subclass adds only the helpers of its own subject."""

    def __init__(self, *args, **options):
        self.cluster = Cluster(*args, **options)
        self.node = self.cluster.nodes[0]
        self.dir = pathlib.Path(self.cluster.directory)

    @property
    def client(self):
        return self.node.client

    def cli(self, *args, **options):
        return self.cluster.must(*args, **options)

    def json(self, *args):
        return json.loads(self.cluster.must(*args, "-o", "json"))

    def submit(self, spec):
        return self.client.submit(spec).job_id

    def wait(self, job_id, *states, seconds=20):
        """Returns the job when it is in one of the states, by default a terminal one, or when the time is up."""
        wait_for(lambda: self.client.get(job_id).state in (states or rpc.TERMINAL), seconds, 0.01)
        return self.client.get(job_id)

    def run(self, *args, **options):
        return self.wait(self.submit(*args, **options))
