#!/usr/bin/env tools/python
"""Nodes on hosts of their own: what each tells the others must lead to it.

Goal: the commands that the manual shows for a cluster on a trusted network work as they are
written; a node that would tell the others an address that means something else there is refused at
once, with the setting to change, and so is such an address in `cluster add`; the same on one host
goes on working. Method: real processes in network namespaces of this test.
"""
import os
import pathlib
import shlex
import signal

from tests.system.lib import hosts

hosts.own_namespace()

from tests.system.lib import checks, manual, processes, rpc  # noqa: E402
from tests.system.lib.cluster import BIN, cli, temporary_directory  # noqa: E402

REFUSED = 78
USAGE = 2
SMALL = ["--worker.enabled=false", "--wal.segment_bytes", "1MiB"]


class Server:
    """One `chronos server` on a host of its own."""

    def __init__(self, world, host, *flags):
        self.log_path = f"{world.directory}/host{host}.log"
        self.begins = os.path.getsize(self.log_path) if os.path.exists(self.log_path) else 0
        with open(self.log_path, "ab") as log:
            self.process = processes.start(world.on(host, BIN, "server", *flags, *SMALL),
                                           stdout=log, stderr=log)

    def log(self):
        return pathlib.Path(self.log_path).read_text(encoding="utf-8")[self.begins:]

    def ends(self, seconds=10):
        checks.wait_for(lambda: self.process.poll() is not None, seconds)
        return self.process.returncode

    def stop(self):
        self.process.send_signal(signal.SIGTERM)
        return self.ends(15)


def members(address="10.0.0.1:7400"):
    client = rpc.Client(address)
    try:
        return {n.id: n for n in client.status(timeout=2).nodes}
    except rpc.grpc.RpcError:
        return {}
    finally:
        client.close()


def is_voter(number):
    return checks.poll_for(lambda: (n := members().get(number)) and n.membership == "voter" and
                           n.is_alive, 20)


def flags(host, number, *more):
    """Returns the flags that the manual uses."""
    return ["--node.id", str(number), "--node.data_dir", "/var/lib/chronos",
            "--security.insecure_bind", "--node.listen", f"10.0.0.{host}:7400",
            "--node.peer_listen", f"10.0.0.{host}:7402", *more]


def test_written(c, world):
    found = manual.steps("docs/operations/without-services.md", "On a trusted network")
    c.equal("the manual forms a cluster on one host and joins it from another", [h for h, _ in found], [[1], [2]])
    for (host,), (command,) in found:
        server = Server(world, host, *shlex.split(command)[2:])
        c.check(f"as written there: node {host} is a voter", is_voter(host), server.log()[-800:])


def refused(c, server, what, code, *words):
    c.equal(f"{what}: exit code", server.ends(), code)
    text = server.log()
    c.check(f"{what}: it names the setting", all(w in text for w in words), text[-800:])


def test_join_refused(c, world):
    three = ["--node.id", "3", "--node.data_dir", "/var/lib/chronos", "--join", "10.0.0.1:7400"]
    refused(c, Server(world, 3, *three), "a join that tells loopback", REFUSED,
            "node.advertise_peer", "127.0.0.1:7402")
    c.equal("nothing was written", sorted(os.listdir(world.data(3))), ["LOCK"])
    refused(c, Server(world, 3, *three, "--node.peer_listen", "[::1]:7402"),
            "the same in IPv6", REFUSED, "node.advertise_peer", "[::1]:7402")
    for any_address in ("0.0.0.0", "[::]"):
        listen = ["--security.insecure_bind", "--node.listen", f"{any_address}:7400",
                  "--node.peer_listen", f"{any_address}:7402"]
        refused(c, Server(world, 3, *three, *listen), f"a join that tells {any_address}", USAGE,
                "node.advertise_peer")
    c.equal("the cluster has not heard of it", sorted(members()), [1, 2])
    server = Server(world, 3, *three, *listen, "--node.advertise", "10.0.0.3:7400",
                    "--node.advertise_peer", "10.0.0.3:7402")
    c.check("listening everywhere and telling where: a voter", is_voter(3), server.log()[-800:])


def test_add_refused(c, _):
    for address in ("127.0.0.1:7402", "127.0.1.1:7402", "localhost:7402", "[::1]:7402",
                    "[::ffff:127.0.0.1]:7402", "0.0.0.0:7402", "[::]:7402"):
        for args in (("add", "5"), ("replace", "3", "5")):
            code, _, err = cli("cluster", *args, address, address="10.0.0.1:7400")
            c.check(f"cluster {' '.join(args)} {address}: refused, with the setting",
                    code == USAGE and "node.advertise_peer" in err, (code, err))
    c.equal("nothing was changed", sorted(members()), [1, 2, 3])


def test_first_node_hides(c, world):
    """The cluster's only node tells an address that is its own host everywhere."""
    for peer in ("127.0.0.1:7402", "0.0.0.0:7402"):
        one = Server(world, 4, *flags(4, 1, "--bootstrap", "--node.peer_listen", peer))
        address = "10.0.0.4:7400"
        c.require(f"a node alone may tell {peer}", checks.poll_for(lambda: members(address), 10),
                  one.log()[-800:])
        two = flags(5, 2, "--join", address)
        refused(c, Server(world, 5, *two), f"joining a node that tells {peer}", REFUSED,
                "node 1", "node.advertise_peer", peer)
        c.equal("the first one stops", one.stop(), 0)
        one = Server(world, 4, *flags(4, 1))
        c.require("and comes back at an address for others", checks.poll_for(
            lambda: (n := members(address).get(1)) and n.peer_address == "10.0.0.4:7402", 10))
        second = Server(world, 5, *two)
        c.check("then the same join works", checks.poll_for(
            lambda: (n := members(address).get(2)) and n.membership == "voter", 20),
            second.log()[-800:])
        for server in (second, one):
            server.stop()
        for host in (4, 5):
            processes.run(["find", world.data(host), "-mindepth", "1", "-delete"], seconds=10)


def test_one_host(c, world):
    """Clients come from other hosts, the nodes are all on this one: loopback is right."""
    listen = ["--security.insecure_bind", "--node.data_dir"]
    servers = [Server(world, 4, *listen, "/var/lib/chronos/1", "--node.id", "1", "--node.listen",
                      "10.0.0.4:7400", "--bootstrap")]
    address = "10.0.0.4:7400"
    c.require("the first one", checks.poll_for(lambda: members(address), 10))
    servers.append(Server(world, 4, *listen, "/var/lib/chronos/2", "--node.id", "2",
                          "--node.listen", "10.0.0.4:7410", "--node.peer_listen", "127.0.0.1:7412",
                          "--join", address))
    c.check("the second one joins by loopback", checks.poll_for(
        lambda: (n := members(address).get(2)) and n.membership == "voter", 20),
        servers[1].log()[-800:])
    for server in reversed(servers):
        server.stop()


if __name__ == "__main__":
    WORLD = hosts.Hosts(temporary_directory(), 5)
    checks.run(*checks.bind(WORLD, test_written, test_join_refused, test_add_refused,
                            test_first_node_hides, test_one_host))
