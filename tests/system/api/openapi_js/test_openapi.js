#!/usr/bin/env node
// /openapi.json against the rules of OpenAPI 3.1, by a validator that is not ours.
//
// Goal: tools that read such descriptions can read ours, and it is about what the node serves.
// Method: a cluster serves it (CHRONOS_ADDRESSES); the validator resolves every reference.
import assert from "node:assert";
import SwaggerParser from "@apidevtools/swagger-parser";

const address = process.env.CHRONOS_ADDRESSES.split(" ")[0];
const answer = await fetch(`http://${address}/openapi.json`);
assert.equal(answer.status, 200);
const description = await answer.json();
assert.equal(description.openapi, "3.1.0");
const whole = await SwaggerParser.validate(structuredClone(description));
const operations = Object.values(whole.paths).flatMap((p) => Object.values(p));
assert.ok(operations.length > 50);
assert.equal(new Set(operations.map((o) => o.operationId)).size, operations.length);
const submit = whole.paths["/v1/jobs"].post;
const { spec } = submit.requestBody.content["application/json"].schema.properties;
assert.equal(spec.properties.shell.type, "string");
assert.match(spec.properties.shell.description, /\/bin\/sh/);
console.log(`${operations.length} operations: 1 passed, 0 failed`);
