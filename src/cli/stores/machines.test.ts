/** Tests that no operation on a machine loses a store without a warning. */
import { afterEach, expect, spyOn, test } from "bun:test";
import { join } from "node:path";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { defined } from "../../model/assert.ts";
import { VoterController } from "../../core/cohort/leader/voter-controller.ts";
import { WriteRate } from "../../core/cohort/store/write-rate.ts";
import { bootstrapFleet } from "../../node/identity/bootstrap-fleet.ts";
import { savedStores } from "../../backup/saved-stores.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { runCli } from "../run-cli.ts";

let node: MemoryNode;
afterEach(() => node.close());

async function withStore(nodes: number): Promise<MusterClient> {
  node = await createMemoryNode({ nodes });
  expect((await node.muster("store set web pass --secret --file -", "hunter2")).code).toBe(0);
  return new MusterClient(node.socketPath);
}

test("the last machine lists its stores when it is drained and when it leaves", async () => {
  await withStore(1);
  expect((await node.muster("node drain n1")).errors).toContain("no quorum for the store default/web");
  const data = join(node.directory, "data");
  const { id } = await bootstrapFleet(data, { name: "muster" });
  spyOn(node.agent.fleet, "status").mockReturnValue({ ...node.agent.fleet.status(), id });
  expect(await node.muster(`--socket ${node.socketPath} --data-dir ${data} down --forget`)).toMatchObject({
    code: 1,
    errors: expect.stringContaining("no other machine is up to take over the store default/web"),
  });
  expect((await node.muster("down")).errors).toContain("no other machine took over the store default/web");
});

test("a drain in a two-machine fleet waits for the vote to move, and every affected command reports a dead voter", async () => {
  const client = await withStore(2);
  await node.muster("node drain n2");
  const isDraining = async () => (await client.nodes()).some(({ condition }) => condition === "draining");
  await waitFor("n1 knows of the drain", isDraining);
  await node.muster("node uncordon n2");
  await waitFor("n1 knows that the drain is over", async () => !(await isDraining()));
  expect(await node.muster("node drain n1")).toMatchObject({ code: 0, errors: "" });
  expect((await client.stores.list())[0]?.voters).toEqual(["n2"]);
  await node.muster("node uncordon n1");
  await waitFor("all machines are healthy", async () =>
    (await client.nodes()).every(({ condition }) => condition === undefined),
  );
  await waitFor("the store has a learner", () => node.agent.cohorts()[0]?.status().learners.length === 1);
  expect((await node.muster("store set web k v")).code).toBe(0);
  node.world.powerOff(defined(node.world.nodes[1], "n2"));
  await waitFor("a machine is dead", async () =>
    (await client.nodes()).some(({ status }) => status === "dead"),
  );

  for (const text of ["store set web k w", "store recover web"])
    expect((await node.muster(text)).errors).toContain("give up the writes that the voter accepted while");
  expect((await node.muster("node forget n2")).errors).toContain("no quorum for the store default/web");
  await expect(savedStores(client.stores, false)).rejects.toThrow("no backup was written");
  expect(await savedStores(client.stores, true)).toMatchObject({
    stores: [{ values: [{ key: "k" }, { key: "pass" }] }],
    stale: ["the store default/web"],
  });
  for await (const line of client.watch({ kinds: ["value"] }, new AbortController().signal)) {
    if (!("synced" in line)) continue;
    expect(line.unsureStores).toEqual(["default/web"]);
    break;
  }
  expect((await node.muster("node forget n2 --yes --force")).errors).toContain(
    "muster recover --lost-are-off",
  );
  expect((await node.muster("store recover web --lost-are-off")).out).toContain("with 2 values");
  expect((await node.muster("store get web pass")).out).toBe("hunter2");
});

test("a drain without a spare machine names the votes that stay, and finishes", async () => {
  const client = await withStore(3);
  expect(await node.muster("node drain n3")).toMatchObject({
    code: 0,
    errors: expect.stringContaining("n3 stays a voter of the store default/web; keep the other machines up"),
  });
  expect((await client.stores.list())[0]?.voters).toEqual(["n1", "n2", "n3"]);
});

test("store ls, ps and the metrics report a store whose dead voter is not replaced", async () => {
  const client = await withStore(4);
  expect((await node.muster("ps")).errors).toBe("");
  using _stuck = spyOn(VoterController.prototype, "advance").mockReturnValue();
  const [store] = await client.stores.list();
  const voter = node.world.nodes.findLast(({ name }) => store?.voters.includes(name));
  node.world.powerOff(defined(voter, "a voter"));
  await waitFor("the store lacks a voter", async () =>
    (await node.muster("store ls")).out.includes("too few voters: needs 1 more"),
  );
  expect((await node.muster("ps")).errors).toContain("the store default/web has too few voters");
  expect((await node.muster("ps -n other")).errors).toBe("");
  const metrics = await fetch("http://muster/metrics", { unix: node.socketPath });
  expect(await metrics.text()).toContain('_missing_voters{namespace="default",store="web"} 1');
});

test("a secret is printed to a terminal only with --reveal, and too many writes get a 429", async () => {
  await withStore(1);
  const onTerminal = async (text: string): Promise<string> => {
    let out = "";
    const write = async (data: string | Uint8Array): Promise<void> => void (out += String(data));
    const console = {
      ...{ write, writeError: write, input: async function* () {}, isOutputTerminal: true },
      ...{ interrupted: new AbortController().signal, terminal: undefined },
    };
    await runCli(text.split(" "), { env: { MUSTER_SOCKET: node.socketPath }, exitCode: 0, console });
    return out;
  };
  for (const flag of ["", " --json"])
    expect(await onTerminal(`store get web pass${flag}`)).toContain(
      "is secret, and is not printed to a terminal",
    );
  expect(await onTerminal("store get web pass --reveal")).toBe("hunter2\n");

  const admits = spyOn(WriteRate.prototype, "admits").mockReturnValueOnce(false);
  const put = { unix: node.socketPath, method: "PUT", body: "x" };
  const response = await fetch("http://muster/v1/stores/default/web/values/k", put);
  admits.mockRestore();
  expect([response.status, await response.text()]).toEqual([
    429,
    expect.stringContaining("20 writes per second"),
  ]);
});
