#!/usr/bin/env tools/python
"""Whatever an administrator does to a crontab host, its entries start as the manual says, and Chronos reports that.

Method: each seed draws a sequence of overlapping operations (generated_sequences.py). It runs on a real node, worker
and cron daemon in virtual time (generated_world.py). An oracle then compares the ledger that the jobs have written with
the operations (generated_oracle.py).
"""
from tests.system.cron import generated_oracle, generated_sequences, generated_world
from tests.system.lib import generated

SEEDS = [*range(1, 13), 221]  # In the last, cron starts a line that the cluster does not know yet.


def execute(machine, sequence):
    world, failures = generated_world.World(machine), []
    try:
        world.set_up()
        for operation in sequence:
            world.perform(operation)
        world.recover()
    except generated_world.Failure as e:
        failures.append(generated.Violation(*e.args))
    oracle = generated_oracle.Oracle(world.record)
    return generated.Result(failures + oracle.violations(), oracle.counts(), world.trace)


def main():
    generated_world.enter()
    machine = generated_world.Machine()
    generated.main(generated_sequences.generate, lambda sequence: execute(machine, sequence), SEEDS)


if __name__ == "__main__":
    main()
