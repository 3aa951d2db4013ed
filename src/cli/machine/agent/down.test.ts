import { expect, spyOn, test } from "bun:test";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createMemoryNode } from "../../../../test/memory-node.ts";
import { bootstrapFleet } from "../../../node/identity/bootstrap-fleet.ts";
import { MusterClient } from "../../../client/muster-client.ts";
import type { CliResult } from "../../testing/cli-harness.ts";
import { defined } from "../../../model/assert.ts";
import { loadIdentity } from "../../../node/identity/identity.ts";

const web = { namespace: "default", name: "web" };

const keysStay =
  "note: the fleet's keys stay on this machine, and muster up makes it a member again; muster down --forget removes them\n";

/**
 * Runs the command on a node with one replica, and returns its output and the number of remaining replicas.
 */
async function down(text: string): Promise<readonly [CliResult, number]> {
  const node = await createMemoryNode();
  try {
    await node.muster("run web --wait");
    expect((await new MusterClient(node.socketPath).inspect(web)).running).toBe(1);
    const ran = await node.muster(text);
    await node.agent.closed;
    return [ran, node.world.running().length];
  } finally {
    await node.close();
  }
}

test("down reports what happens to the containers", async () => {
  const ended = "the agent of n1 has stopped; its containers keep running\n";
  expect(await down("down --keep")).toEqual([{ code: 0, out: ended, errors: "" }, 1]);
  expect(await down("down")).toEqual([{ code: 0, out: "n1 has left the fleet\n", errors: keysStay }, 0]);
});

test("down warns when no other machine could be notified", async () => {
  const note = "note: no other machine could be notified; the others will show n1 as dead instead of left\n";
  for (const [status, errors] of [
    ["alive", ""],
    ["suspect", note],
    ["dead", note],
    ["left", ""],
  ] as const) {
    const node = await createMemoryNode({ nodes: 2 });
    const seen = node.agent.fleet.nodes();
    expect(seen.map(({ name }) => name)).toEqual(["n1", "n2"]);
    spyOn(node.agent.fleet, "nodes").mockReturnValue(
      seen.map((one) => (one.self ? one : { ...one, status })),
    );
    expect([status, (await node.muster("down")).errors]).toEqual([status, errors + keysStay]);
    await node.close();
  }
});

test("down --forget removes the keys of a stopped agent, unless containers remain", async () => {
  const directory = mkdtempSync(join(tmpdir(), "muster-forget-"));
  const node = await createMemoryNode();
  try {
    await bootstrapFleet(directory, { name: "muster" });
    mkdirSync(join(directory, "volumes"));
    const forget = (): Promise<CliResult> => node.muster(`--data-dir ${directory} down --forget`);
    for (const root of ["containers", "runtimes/docker"]) {
      const left = join(directory, root, "containers/web-0");
      mkdirSync(left, { recursive: true });
      expect(await forget()).toMatchObject({
        code: 1,
        errors: expect.stringContaining("run muster up, and then"),
      });
      rmSync(left, { recursive: true });
    }
    expect(await forget()).toMatchObject({
      code: 0,
      out: expect.stringContaining("the fleet's keys were removed"),
    });
    expect(readdirSync(directory).toSorted()).toEqual(["containers", "runtimes", "volumes"]);
    expect((await forget()).code).toBe(3);
  } finally {
    await node.close();
    rmSync(directory, { recursive: true });
  }
});

test("down --forget changes nothing if the keys belong to another agent", async () => {
  const directory = mkdtempSync(join(tmpdir(), "muster-forget-"));
  const node = await createMemoryNode();
  try {
    await bootstrapFleet(directory, { name: "muster" });
    const { code, errors } = await node.muster(
      `--socket ${node.socketPath} --data-dir ${directory} down --forget`,
    );
    expect([code, errors]).toEqual([2, expect.stringContaining(`the keys of n1 are not in ${directory}`)]);
    expect((await node.muster("status")).code).toBe(0);
    expect(existsSync(join(directory, "identity"))).toBe(true);
  } finally {
    await node.close();
    rmSync(directory, { recursive: true });
  }
});

test("down --forget on the last machine names the deployments whose specs it deletes", async () => {
  const node = await createMemoryNode();
  try {
    const directory = mkdtempSync(join(node.directory, "data-"));
    await bootstrapFleet(directory, { name: "muster" });
    await node.muster("run web --wait");
    const { id } = defined(await loadIdentity(directory), "an identity");
    const status = { ...(await new MusterClient(node.socketPath).status()), id };
    using _status = spyOn(MusterClient.prototype, "status").mockResolvedValue(status);
    expect(
      await node.muster(`--socket ${node.socketPath} --data-dir ${directory} down --forget`),
    ).toMatchObject({
      code: 0,
      errors: expect.stringContaining("specs and histories of default/web"),
    });
  } finally {
    await node.close();
  }
});
