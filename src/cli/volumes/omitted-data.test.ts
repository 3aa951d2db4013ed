/** Tests the commands on a deployment that also has data outside its volumes. */
import { afterAll, expect, test } from "bun:test";
import { join } from "node:path";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { commandsOf } from "./namespaces/testing/application.ts";

const node = await createMemoryNode({ nodes: 2 });
const { run, exitsWith, apply } = commandsOf(node);
afterAll(() => node.close());

const shared = (volume: string): string => `{volume: ${volume}, target: /${volume}, shared: true}`;

/** Runs the command with `name`, which must be refused, and then with the name that the error suggests. */
async function runAsSuggested(command: (name: string) => string, name: string): Promise<string> {
  const error = await exitsWith(1, command(name));
  expect(error).toContain("nothing was changed");
  return run(command(/name them: (\S+)/.exec(error)?.[1] ?? "nothing"));
}

test.each([
  ["own", "mounts: [logs:/logs, /tmp:/data]", "db"],
  ["shared", `mounts: [${shared("logs")}, /tmp:/data]`, "db"],
  ["several", `mounts: [a:/a, ${shared("b")}, /tmp:/data]`, "db"],
  ["second", "replicas: 2, mounts: [{volume: a, target: /a, perReplica: true}, /tmp:/data]", "db/1"],
])(
  "snapshots of a deployment with a host path need the names of its volumes: %s",
  async (namespace, fields, name) => {
    await apply(namespace, [`{name: db, image: web, ${fields}}`]);
    const data = `${namespace}/${name}`;
    await runAsSuggested((one) => `volume snapshot ${one} --name first`, data);
    expect(JSON.parse(await run(`volume ls --snapshots -n ${namespace} --json`))).toHaveLength(1);
    await runAsSuggested((one) => `volume clone ${one} ${namespace}-copy/db`, `${data}@first`);
    const restored = await runAsSuggested((one) => `volume restore ${one}`, `${data}@first`);
    await run(/run: muster (.*)/.exec(restored)?.[1] ?? "nothing");
  },
);

test("an export and an import need the name of the volume", async () => {
  await apply("archive", ["{name: db, image: web, mounts: [logs:/logs, /tmp:/data]}"]);
  const folder = join(node.directory, "exported");
  await runAsSuggested((one) => `volume export ${one} ${folder}`, "archive/db");
  await runAsSuggested((one) => `volume import ${one} ${folder} --replace`, "archive/db");
});

test("a user of a shared replicated volume with a host path needs the name of that volume", async () => {
  await apply("held", [
    "{volume: media, copies: 2, storage: 64Mi}",
    `{name: web, image: web, mounts: [${shared("media")}, /tmp:/data], update: {order: start-first}}`,
  ]);
  await runAsSuggested((one) => `volume snapshot ${one}`, "held/web");
});

test("read-only paths and devices are no reason to refuse", async () => {
  await apply("whole", [
    "{name: db, image: web, replicas: 1, mounts: [logs:/logs, '/tmp:/in:ro', /dev/shm:/shm]}",
  ]);
  await run("volume snapshot whole/db --name first");
  await run("volume restore whole/db@first");
  await run("volume clone --all whole whole-copy");
});
