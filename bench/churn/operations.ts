/** The operations of `bench/churn.ts`. Each resolves when the fleet has finished it. */
import { parseManifests } from "../../src/applying/manifests.ts";
import type { MusterClient } from "../../src/client/muster-client.ts";
import { ProblemError } from "../../src/model/problems/problem.ts";
import { waitFor } from "../../test/wait-for.ts";

export const keyOf = (name: string, namespace = "default") => ({ namespace, name });
type Key = ReturnType<typeof keyOf>;

/** Declares a deployment with the fields of a manifest. */
export async function declare(client: MusterClient, key: Key, fields: object): Promise<void> {
  const text = JSON.stringify({ name: key.name, ...fields });
  const parsed = parseManifests([{ file: "churn.yaml", text }], key.namespace);
  if (!parsed.ok) throw new ProblemError(parsed.error);
  for (const { spec } of parsed.value) await client.declare(spec, { createOnly: false });
}

export async function untilReady(client: MusterClient, key: Key): Promise<void> {
  await waitFor(`${key.name} is ready`, async () => {
    const { replicas, desired, templateHash } = await client.inspect(key);
    return (
      replicas.length === desired && replicas.every((one) => one.ready && one.templateHash === templateHash)
    );
  });
}

async function remove(client: MusterClient, key: Key): Promise<void> {
  await client.delete(key);
  await waitFor(`${key.name} is deleted`, () =>
    client.inspect(key).then(
      ({ status }) => status === "deleted",
      (error: unknown) => error instanceof ProblemError && error.problem.code === "not-found",
    ),
  );
}

/** Creates a service with a published port and two probes, and deletes it once it is ready. */
export async function createAndDelete(
  client: MusterClient,
  key: Key,
  port: number,
  fields: object,
): Promise<void> {
  const probe = { http: "80/", period: "1s" };
  await declare(client, key, {
    ports: [`${port}:80`],
    probes: { readiness: probe, liveness: probe },
    ...fields,
  });
  await untilReady(client, key);
  await remove(client, key);
}

/** Runs a job once. The job must have no active run. */
export async function runJob(client: MusterClient, key: Key): Promise<void> {
  const lastRun = async () => (await client.inspect(key)).job?.last;
  const before = await waitFor(`${key.name} has run once`, lastRun);
  await client.beginRun(key);
  const { result } = await waitFor(`the run of ${key.name} has ended`, async () => {
    const run = await lastRun();
    return run?.number !== before.number && run;
  });
  if (result !== "ok") throw new Error(`the result of a run of ${key.name} is ${result}`);
}

/** Sends a line through `cat` in a replica. */
export async function execCat(client: MusterClient, key: Key, replica: number): Promise<void> {
  const session = await client.exec(key, { replica }, { args: ["cat"], env: [] });
  await session.write(Buffer.from("hello\n"));
  await session.closeInput();
  const output = Buffer.concat(await Array.fromAsync(session.output, ({ data }) => data)).toString();
  const code = await session.exitCode;
  if (code !== 0 || output !== "hello\n") throw new Error(`cat printed "${output}" and exited with ${code}`);
}
