#!/usr/bin/env tools/python
"""Under the newest Bun, the README's program runs, and `captureLogs` stores the output of the console.

Bun is not supported, but its console bypasses `process.stdout`, which would leave the output of jobs silently empty.
"""
import json

from tests.current.examples import User
from tests.system.lib import checks, node_sdk

CAPTURING = """import { App } from 'chronos-tasks';

const app = new App('shop');
const talk = app.task('talk', async (name) => {
  console.log('%s logs', name);
  await new Promise((resolve) => setTimeout(resolve, 1));
  console.error(name, 'warns');
  process.stdout.write(`${name} writes\\n`);
});
const worker = app.start({ captureLogs: true });
const jobs = await talk.submitMany(['Ada', 'Bob']);
console.log('no job prints this');
for (const job of jobs) await job.result();
console.log(JSON.stringify(await Promise.all(jobs.map(async (job) => (await job.info()).outputText))));
await worker.stop();
"""


def test_bun(c):
    project, user = node_sdk.install(), User()
    user.from_npm("bun")
    (project / "add.mjs").write_bytes((user.checkout() / "demo/add.mjs").read_bytes())
    c.equal("the README's program prints 3", user.type(c, "bun add.mjs", project), "3\n")
    (project / "capturing.mjs").write_text(CAPTURING, encoding="utf-8")
    *printed, stored = user.type(c, "bun capturing.mjs", project).splitlines()
    c.equal("each job stores its own lines once", json.loads(stored),
            [f"{name} logs\n{name} warns\n{name} writes\n" for name in ("Ada", "Bob")])
    c.equal("the worker still prints them once", sorted(printed),
            ["Ada logs", "Ada writes", "Bob logs", "Bob writes", "no job prints this"])


if __name__ == "__main__":
    checks.run(test_bun)
