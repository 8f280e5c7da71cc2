"""A worker that is one stream and nothing behind it: it takes jobs, and is silent once it is left."""
import queue
import random

from tests.system.lib import checks, rpc


class Ghost:
    def __init__(self, client, worker_id, directory=None, slots=1, first=None):
        """`first` is a message to send before the hello."""
        hello = rpc.worker_pb.WorkerHello(
            worker_id=worker_id, incarnation=random.getrandbits(63) | 1, slots=slots, hello=1,
            directory=directory or random.getrandbits(63) | 1, start=1, tells_gone=True)
        self.incarnation = hello.incarnation
        self._out = queue.SimpleQueue()
        if first:
            self._out.put(first)
        self.send(hello=hello)
        self.stream = client.channel.stream_stream(
            "/chronos.v1.WorkerService/Session",
            request_serializer=rpc.worker_pb.WorkerMessage.SerializeToString,
            response_deserializer=rpc.worker_pb.NodeMessage.FromString)(
                iter(self._out.get, None), metadata=client.metadata)

    def send(self, **body):
        self._out.put(rpc.worker_pb.WorkerMessage(**body))

    def has_ended(self):
        """Waits for the node to end the stream."""
        return checks.poll_for(self.stream.done, 10)

    def until(self, kind):
        """The next message of that kind."""
        return next(getattr(m, kind) for m in self.stream if m.HasField(kind))

    def until_assigned(self, job_id):
        while job_id not in [a.attempt.job_id for a in self.until("assign").assignments]:
            pass

    def leave(self):
        self._out.put(None)
        self.stream.cancel()
