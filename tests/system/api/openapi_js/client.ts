// A client that uses the types generated from /openapi.json. test_openapi.js compiles it in strict mode and runs it.
import createClient from "openapi-fetch";
import type { components, operations, paths } from "./chronos.js";

type Client = ReturnType<typeof createClient<paths>>;
export type Named = operations["ExplainSchedule" | "RetryJob" | "PauseAllSchedules" | "Login"];

export async function run(baseUrl: string): Promise<unknown[]> {
  const client = createClient<paths>({ baseUrl });
  const submit = (spec: components["schemas"]["JobSpecInput"]) =>
    client.POST("/v1/jobs", { params: { query: { wait: "30s" } }, body: { spec } });

  const { data } = await submit({ shell: "echo typed; exit 3", labels: { from: "client" } });
  if (!data || !("job" in data)) throw new Error("the response has no job");
  // These fields of a response are not optional.
  const exitCode: number = data.job.exit_code;
  const queue: string = data.job.spec.queue;

  const list = await client.GET("/v1/jobs", {
    params: { query: { states: ["JOB_STATE_FAILED", "JOB_STATE_CANCELLED"], labels: { from: "client" } } },
  });
  const path = { job_id: data.job.id };
  const logs = await client.GET("/v1/jobs/{job_id}/logs", { params: { path }, parseAs: "text" });
  const retry = await client.POST("/v1/jobs/{job_id}/retry", { params: { path } });
  const { error } = await client.GET("/v1/schedules/{name}", { params: { path: { name: "missing" } } });
  return [exitCode, queue, list.data?.jobs.length, logs.data, retry.data?.results.length, error?.status];
}

// This function is never called. Each of its requests must fail to compile.
export async function mistakes(client: Client): Promise<void> {
  // @ts-expect-error: spec is required.
  await client.POST("/v1/jobs", { body: {} });
  // @ts-expect-error: a new schedule needs a name.
  await client.POST("/v1/schedules", { body: { spec: { job: { shell: "true" } } } });
  // @ts-expect-error: there is no such state.
  await client.GET("/v1/jobs", { params: { query: { states: ["DONE"] } } });
}
