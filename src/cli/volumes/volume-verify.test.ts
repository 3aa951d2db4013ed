/** Tests `muster volume verify`, and the reports of a difference, in a simulated fleet. */
import { afterEach, expect, test } from "bun:test";
import { userAt } from "../../../test/callers.ts";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { notYet, waitFor } from "../../../test/wait-for.ts";
import { defined } from "../../model/assert.ts";
import { metricsText } from "../../server/http/metrics-text.ts";
import { runAgainst } from "../testing/cli-harness.ts";
import { waitUntilVerified } from "../../client/waiting/verified.ts";
import type { CopiesView } from "../../model/storage/replication.ts";
import type { DiagnosedDeployment } from "../../model/problems/diagnosis.ts";

let node: MemoryNode;
afterEach(() => node.close());

const key = { namespace: "default", name: "db" };
const agentOf = (index: number) => defined(node.world.node(index).agent, "an agent");

async function output(words: string): Promise<string> {
  const { out, errors } = await node.muster(words);
  return `${errors}${out}`.replace(/ +/g, " ");
}

async function until(words: string, text: string): Promise<void> {
  await waitFor(text, async () => {
    const seen = await output(words);
    return seen.includes(text) || notYet(seen);
  });
}

/** Starts db on n2, with its second copy on n3. */
async function start(mounts = "data:/data"): Promise<void> {
  node = await createMemoryNode({ nodes: 3 });
  await output("node taint n1 voter");
  await node.muster(
    "apply -f - --wait",
    `{name: db, image: web, mounts: [${mounts}], copies: 2, storage: 64Mi, verifyEvery: off, place: {prefer: [node=n2]}}`,
  );
  await until("ps", "n2+n3 ok");
}

/** Damages the copy on n3, and lets a comparison find that. */
async function findDifference(): Promise<void> {
  for (const { name, disks } of node.world.nodes)
    for (const { image } of disks.copies.values()) {
      image.write("data/payroll", name === "n3" ? "damaged" : "intact");
      image.flush();
    }
  const { code, out } = await node.muster("volume verify db --json");
  expect([code, JSON.parse(out).replicas]).toMatchObject([1, [{ replica: 0, result: "different" }]]);
}

test("a difference is a problem everywhere until a copy is kept, and the other image becomes an old copy", async () => {
  await start();
  await findDifference();
  expect(await output("ps")).toContain("the copies on n2 and n3 differ in 4Ki");
  expect(await output("inspect db")).toMatch(/volume move db --to n3 .* --keep n2; .* --keep n3/);
  expect(await output("volume ls")).toMatch(/primary: current, differs\n.*secondary: current, differs/);
  const metrics = metricsText(
    (await Promise.all([1, 2, 3].map((one) => agentOf(one).fleet.metrics()))).flat(),
  );
  expect(metrics).toMatch(/^muster_deployment_troubles\S+copies-differ\S+attention/m);
  expect(metrics).toMatch(/^muster_volume_last_verification_timestamp_seconds\S+ [1-9]/m);

  const terminal = { size: () => ({ columns: 80, rows: 24 }), raw: () => () => {}, onResize: () => () => {} };
  const declined = await runAgainst(node.socketPath, "volume verify db --keep n3".split(" "), "n\n", {
    terminal,
  });
  expect(declined.errors).toMatch(/stops on n2, and starts from the copy on n3.*old copy.*not confirmed/s);
  expect(await output("ps")).toContain("differ");

  expect(await output("volume verify db --keep n3")).toEndWith("default/db/0: the copy on n3 is kept\n");
  await until("ps", "n3+n2 ok");
  expect(await output("volume ls --old")).toContain("db data n2");
  expect(await node.muster("volume verify db")).toMatchObject({
    code: 0,
    out: "default/db/0: the copies are equal\n",
  });
});

test("a move, a drain and down say that the copies differ, and keep both", async () => {
  node = await createMemoryNode({ nodes: 3 });
  await node.muster(
    "apply -f - --wait",
    "{name: db, image: web, mounts: [data:/data], copies: 2, storage: 64Mi, place: {prefer: [node=n1]}}",
  );
  await until("ps", " ok");
  for (const { image } of node.world.node(1).disks.copies.values()) image.write("data/payroll", "damaged");
  const { name: third } = defined(
    node.world.nodes.find(({ disks }) => disks.copies.size === 0),
    "a node",
  );
  const differs = { code: 1, errors: expect.stringContaining("differ") };
  expect(await node.muster(`volume move db --to ${third}`)).toMatchObject(differs);
  expect(await node.muster("down")).toMatchObject(differs);
  await output("node drain n1 --no-wait");
  await until("inspect db", "stays until you choose");
  const drain = await node.muster("node drain n1 --timeout 1s");
  expect([drain.code === 0, drain.errors]).toEqual([false, differs.errors]);
  expect(await output("events db")).not.toContain("is outdated");
});

test("--keep on the primary does not restart the replica", async () => {
  await start();
  const before = node.world.running().map(({ promise }) => promise);
  expect(await output("volume verify db --keep n2")).toContain("without a restart");
  await until("ps", "n2+n3 ok");
  expect(await output("volume ls --old")).toContain("db data n3");
  expect(node.world.running().map(({ promise }) => promise)).toEqual(before);
});

test("--keep needs a copy on a running node, and names the writes that an outdated copy lacks", async () => {
  await start();
  const { world } = node;
  expect(await output("volume verify db --keep n1")).toContain("has no copy on n1");
  await findDifference();
  world.powerOff(world.node(3));
  await until("ps", "n3(outdated,down)");
  expect(await output("volume verify db")).toContain("has only one current copy");
  expect(await output("volume verify db --keep n3")).toContain("that node is down");
  await output("stop db --wait");
  expect(await output("volume verify db")).toContain("does not run");
  await world.startAgent(world.node(3));
  await until("ps", "n3(outdated) ");
  expect(await output("ps")).toContain("differ");
  expect(await output("volume move db --to n3")).toContain("until you choose a copy");
  expect(await agentOf(1).deployments.keepCopy(key, { node: "n3" }, { requestId: "k" })).toMatchObject({
    error: { code: "conflict" },
  });
  expect(await output("volume verify db --keep n3")).toMatch(/loses all writes since about \d{4}-/);
  await output("scale db 1");
  await until("ps", "n3+n2 ok");
});

test("--keep refuses an incomplete copy", async () => {
  await start();
  await output("stop db --wait");
  const { copies } = node.world.node(3).disks;
  const copy = await waitFor("the copy is closed", () =>
    copies.values().find(({ metadata }) => metadata.state === "closed"),
  );
  copies.set(copy.id, { ...copy, metadata: { ...copy.metadata, state: "inconsistent" } });
  expect(await output("volume verify db --keep n3")).toContain("on n3 is incomplete");
});

test("a viewer sees no file names, and an editor cannot choose a copy of a deployment with host access", async () => {
  await start("data:/data, /etc:/host:ro");
  await findDifference();
  const [viewer, editor] = [
    userAt(node, { name: "vic", role: "viewer" }),
    userAt(node, { name: "ann", role: "editor" }),
  ];
  try {
    expect((await editor.muster("inspect db")).out).toContain("files to check include data/payroll");
    for (const words of ["inspect db", "inspect db --json", "ps --json"]) {
      const { out } = await viewer.muster(words);
      expect(out).toContain("differ");
      expect(out).not.toMatch(/payroll|files to check/);
    }
    for (const words of ["volume verify db --json", "volume verify db --keep n3 --json"])
      expect((await editor.muster(words)).errors).toContain("forbidden");
  } finally {
    await Promise.all([viewer.close(), editor.close()]);
  }
});

test("verify selects all replicas by default, and --keep needs one", async () => {
  node = await createMemoryNode({ nodes: 2 });
  await node.muster(
    "apply -f - --wait",
    "{name: db, image: web, replicas: 2, mounts: [{volume: data, target: /data, perReplica: true}], copies: 2, storage: 64Mi}",
  );
  await until("ps", " ok\n");
  expect(await output("volume verify db --no-wait")).toMatch(/db\/0: .*requested.*\n.*db\/1: .*requested/);
  expect(await output("volume verify db/2")).toContain("replica 2 of default/db does not exist");
  expect(await output("volume verify db --keep n1")).toContain("specify the replica");
  expect(await output("volume verify db/1 --keep n1")).toContain("db/1: the copy on n1 is kept");
});

test("verify is refused for plain volumes", async () => {
  node = await createMemoryNode();
  await output("run web --name db -v data:/data --wait");
  for (const flags of ["", " --keep n1"])
    expect(await output(`volume verify db${flags}`)).toContain("has no replicated volumes");
});

test("the wait reports equal copies only for a comparison that ended after the request", async () => {
  await start();
  const view: DiagnosedDeployment = JSON.parse(await output("inspect db --json"));
  const slot = defined(view.copies?.[0], "the copies");
  const wait = (change: Partial<CopiesView>, { desired = 1, index = view.freshness.index } = {}) => {
    const seen = {
      ...view,
      desired,
      replicas: view.replicas.slice(0, desired),
      copies: [{ ...slot, ...change }],
    };
    const options = { timeoutMs: 0, signal: new AbortController().signal };
    return waitUntilVerified({ inspect: async () => seen }, key, { replicas: [0], index }, options).then(
      ({ results: [one] }) => one?.error ?? one?.result,
      String,
    );
  };
  const verification = { isRequested: true, endedMs: 1 } as const;
  expect(await wait({ verification: { endedMs: 1 } })).toBe("equal");
  expect(await wait({ verification: { endedMs: 1 } }, { index: Infinity })).toContain("still not verified");
  expect(await wait({ verification })).toContain("still not verified");
  expect(await wait({ verification }, { desired: 0 })).toBe("the replica has stopped");
  expect(await wait({ verification, copies: slot.copies.slice(0, 1) })).toContain("two current copies");
  expect(await wait({ verification: {} })).toContain("has chosen");
  expect(await wait({ verification: { endedMs: 1, error: "I/O error" } })).toBe("I/O error");
});
