#!/usr/bin/env node
// Goal: the Standard Webhooks reference library accepts the signatures of HTTP jobs, and secrets reach only the receiver.
// Method: a `chronos dev` cluster (CHRONOS_ADDRESSES) calls a receiver in this process.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { setTimeout } from "node:timers/promises";
import { Webhook } from "standardwebhooks";

const base = `http://${process.env.CHRONOS_ADDRESSES.split(" ")[0]}`;
const newKey = () => `whsec_${randomBytes(32).toString("base64")}`;
const requests = [];
let statuses = [];
const receiver = createServer(async (request, response) => {
  requests.push({ headers: request.headers, body: await text(request) });
  response.writeHead(statuses.shift() ?? 200).end(JSON.stringify({ echo: request.headers.authorization, token: request.headers.authorization?.slice(7) }));
}).listen(0, "127.0.0.1");
await once(receiver, "listening");

async function call(method, path, body) {
  const response = await fetch(base + path, { method, body: JSON.stringify(body), headers: { "content-type": "application/json" } });
  const answer = await response.json();
  assert.ok(response.ok, JSON.stringify(answer));
  return answer;
}

// Runs a job, and returns it with the requests that it has sent.
async function run(http, spec = {}, afterSubmit = async () => {}) {
  requests.length = 0;
  const url = `http://127.0.0.1:${receiver.address().port}/`;
  const { job_id } = await call("POST", "/v1/jobs", { spec: { http: { url, ...http }, ...spec } });
  await afterSubmit();
  for (let i = 0; i < 1500; i++) {
    const { job } = await call("GET", `/v1/jobs/${job_id}`);
    if (job.finished_at_ms > 0) return { job, sent: [...requests] };
    await setTimeout(20);
  }
  return assert.fail(`${job_id} did not finish`);
}

const [key, next] = [newKey(), newKey()];
const payload = { type: "invoice.paid", data: { customer: "Zoë" } };
const signed = { body: JSON.stringify(payload), sign_with: "key" };
await call("PUT", "/v1/secrets/key", { value: `${key}\n` });

statuses = [503];
let { job, sent } = await run(signed, { retry: { delay_ms: 10 } });
assert.equal(job.state, "JOB_STATE_COMPLETED");
assert.deepEqual(sent.map((r) => r.headers["chronos-job-id"]), [job.id, job.id], "both attempts name the job");
assert.equal(sent[0].headers["webhook-id"], sent[1].headers["webhook-id"], "a retry keeps the id");
for (const { body, headers } of sent) {
  assert.deepEqual(new Webhook(key).verify(body, headers), payload);
  assert.throws(() => new Webhook(next).verify(body, headers), /signature/);
  assert.throws(() => new Webhook(key).verify(`${body} `, headers), /signature/);
}

await call("PUT", "/v1/secrets/key", { value: `${next} ${key}` });
({ sent } = await run(signed));
for (const either of [key, next]) assert.deepEqual(new Webhook(either).verify(sent[0].body, sent[0].headers), payload);

const token = `Bearer ${randomBytes(16).toString("hex")}`;
await call("PUT", "/v1/secrets/token", { value: token });
for (const status of [200, 401]) {
  statuses = [status];
  ({ job, sent } = await run({ secret_headers: { Authorization: "token" } }));
  assert.equal(sent[0].headers.authorization, token);
  const shown = JSON.stringify(job) + Buffer.from(job.output_tail, "base64").toString();
  assert.ok(shown.includes("echo") && !shown.includes(token.slice(7)), `an echoed secret is masked: ${shown}`);
}

const unusable = () => call("PUT", "/v1/secrets/bad", { value: "first line\r\nX-Injected: 1" });
for (const http of [{ secret_headers: { A: "bad" } }, { sign_with: "bad" }]) {
  await unusable();
  await assert.rejects(run(http), ({ message }) => /INVALID_ARGUMENT/.test(message) && /the secret bad /.test(message) && !/first line/.test(message));

  // The secret becomes unusable while the job waits in a paused queue.
  await call("PUT", "/v1/secrets/bad", { value: key });
  await call("POST", "/v1/PauseQueue", { name: "default" });
  ({ job, sent } = await run(http, {}, async () => {
    await unusable();
    await call("POST", "/v1/ResumeQueue", { name: "default" });
  }));
  assert.deepEqual([job.failure_reason, sent], ["FAILURE_REASON_START", []]);
  assert.match(job.failure_message, /the secret bad /);
  assert.doesNotMatch(job.failure_message, /first line/);
}

receiver.closeAllConnections();
receiver.close();
console.log("ok");
