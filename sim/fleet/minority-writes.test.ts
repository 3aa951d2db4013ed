/** Commands and requests that change something, on a machine that reaches half of the fleet or less. */
import { afterEach, expect, test } from "bun:test";
import { runAgainst, type CliResult } from "../../src/cli/testing/cli-harness.ts";
import { MusterClient } from "../../src/client/muster-client.ts";
import { rootCaller, type Caller } from "../../src/model/permissions/caller.ts";
import { programCaller } from "../../src/model/permissions/program.ts";
import { outcomeOf } from "../../src/model/problems/problem.ts";
import { minorityRules } from "../../src/server/http/minority-writes.ts";
import { endpoints } from "../../src/server/routes.ts";
import { agentOf, codeOf, world } from "../storage/harness.ts";
import { bootForCommands, closeCommands, fileOf, process } from "./command-harness.ts";

afterEach(closeCommands);

const key = { namespace: "default", name: "web" };
const editor: Caller = { name: "eve", role: "editor" };
const socketOf = (node: number, caller: Caller = rootCaller): string =>
  process.listen(agentOf(world.node(node)), caller, () => true);
const clientOf = (node: number, caller?: Caller): MusterClient => new MusterClient(socketOf(node, caller));

function muster(node: number, words: string, caller?: Caller): Promise<CliResult> {
  return process.settle(runAgainst(socketOf(node, caller), words.split(" "), "text"));
}

async function must(node: number, words: string, caller?: Caller): Promise<string> {
  const { code, out, errors } = await muster(node, words, caller);
  expect(code === 0 ? "" : `${words}: ${out}${errors}`).toBe("");
  return out + errors;
}

function applying(name: string, ...manifests: readonly object[]): string {
  return `apply -f ${fileOf(name, ...manifests)}`;
}

const release = (name: string): string =>
  applying(
    "shop",
    { name: "web", image: "web", replicas: 3, env: { RELEASE: name } },
    { name: "agent", image: "web", place: { everywhere: true } },
    { name: "nightly", image: "web", job: { schedule: "0 0 1 1 *" } },
  );

const objects = (value: string): string =>
  applying(
    "objects",
    { apiVersion: "v1", kind: "ConfigMap", metadata: { name: "settings" }, data: { value } },
    {
      apiVersion: "apps/v1",
      kind: "Deployment",
      metadata: { name: "api" },
      spec: {
        selector: { matchLabels: { app: "api" } },
        template: {
          metadata: { labels: { app: "api" } },
          spec: { containers: [{ name: "api", image: "web" }] },
        },
      },
    },
  );

async function boot(nodes: number): Promise<void> {
  await bootForCommands({ seed: 1, nodes, recoverAfterMs: 5_000 });
  await process.run(13_000);
  await must(1, `${release("zero")} --wait`);
  await must(1, `${release("one")} --wait`);
}

function cutOff(node: number): void {
  for (const other of world.nodes)
    if (other !== world.node(node)) world.net.cut(world.node(node).id, other.id);
}

async function expectRefusal(node: number, words: string): Promise<void> {
  const { code, errors } = await muster(node, words);
  expect(`${words}: ${code} ${errors}`).toMatch(/: 1 .*fewer than half.*--lost-are-off/s);
}

test("a machine that is cut off refuses each kind of change, and changes nothing", async () => {
  await boot(3);
  const writes = endpoints.flatMap(({ method, path }) => (method === "GET" ? [] : `${method} ${path}`));
  expect(Object.keys(minorityRules).sort()).toEqual(writes.sort());
  await must(1, objects("one"));
  const before = (await process.settle(clientOf(1).inspect(key))).spec;
  await process.run(5_000);
  cutOff(3);
  await process.run(30_000);
  for (const words of [
    release("two"),
    objects("two"),
    ...["run web --name other", "scale web 1", "restart web", "stop web", "rollout undo web"],
    ...["rollout pause web", "delete web", "namespace open default", "namespace quota default --replicas 9"],
  ])
    await expectRefusal(3, words);
  const document = clientOf(3).documents.put({ ...key, content: "text" });
  expect(codeOf(await process.settle(outcomeOf(document)))).toBe("no-quorum");
  for (const words of [release("one"), objects("one"), "runs begin nightly", "restart web/3", "invite"])
    await must(3, words);
  await must(1, "scale web 2");
  world.net.healAll();
  await process.run(45_000);
  expect((await process.settle(clientOf(3).inspect(key))).spec).toEqual({ ...before, replicas: 2 });
  expect(await must(3, "events web")).not.toContain("conflict");
  await must(3, "scale web 3");
});

test.each([0, 1_500, 4_000])("a change %d ms after a cut is refused within two seconds", async (afterMs) => {
  await boot(3);
  const client = clientOf(3);
  const { spec } = await process.settle(client.inspect(key));
  cutOff(3);
  await process.run(afterMs);
  const writes = [
    client.scale(key, 1),
    client.delete(key),
    client.declare({ ...spec, replicas: 1 }, { createOnly: false }),
    client.declare({ ...spec, name: "other" }, { createOnly: true }),
    client.setNamespace("default", false),
  ];
  const outcomes = await process.settle(Promise.all(writes.map(outcomeOf<unknown>)), 2_000);
  for (const outcome of outcomes)
    expect(outcome).toMatchObject({
      error: { code: "no-quorum", next: expect.stringContaining("can run twice") },
    });
});

test("a write that loses the majority on its way stops, instead of waiting for a recovery", async () => {
  await boot(3);
  const document = { ...key, content: "one" };
  await process.settle(clientOf(1).documents.put(document));
  await process.run(2_000);
  const { fleet } = agentOf(world.node(3));
  const { reach } = fleet;
  Object.assign(fleet, { reach: () => reach().finally(() => cutOff(3)) });
  const written = await process.settle(outcomeOf(clientOf(3).documents.put({ ...document, content: "two" })));
  expect(written).toMatchObject({
    error: { code: "no-quorum", message: expect.stringContaining("fewer than half") },
  });
  await process.run(20_000);
  expect((await process.settle(clientOf(3).documents.get(key)))?.content).toBe("one");
});

test("an operator's confirmation covers all later commands, until a machine returns", async () => {
  await boot(3);
  expect(await must(3, "recover --lost-are-off")).toContain("no machine is lost");
  const names = [1, 2].map((node) => world.node(node).name).join(", ");
  for (const node of [1, 2]) world.powerOff(world.node(node));
  await process.run(8_000);
  expect((await muster(3, "scale web 1", editor)).errors).toContain("ask an operator");
  expect((await muster(3, "scale web 1 --lost-are-off", editor)).errors).toContain("ask an operator to run");
  await expectRefusal(3, "scale web 1");
  expect(await must(3, "scale web 1 --lost-are-off")).toContain(`returns: ${names}\n`);
  expect(await must(3, release("two"), editor)).not.toContain("may conflict");
  expect((await must(3, "nodes")).match(/ off /g)).toHaveLength(2);
  await world.startAgent(world.node(1));
  await process.run(10_000);
  expect(await must(3, "nodes")).not.toContain(" off ");
  world.powerOff(world.node(1));
  await process.run(8_000);
  await expectRefusal(3, "scale web 2");
});

test("an editor recovers a store with --lost-are-off, which confirms nothing for the fleet", async () => {
  await boot(3);
  await must(1, "store set web greeting hello");
  await process.run(5_000);
  for (const node of [1, 2]) world.powerOff(world.node(node));
  await process.run(8_000);
  await must(3, "store recover web --lost-are-off", editor);
  await expectRefusal(3, "scale web 1");
});

test("a minority accepts the work of an add-on, but no change by another program", async () => {
  await boot(3);
  cutOff(3);
  await process.run(15_000);
  const scaleAs = async (role: Caller["role"], api: "fleet" | "namespace"): Promise<string> => {
    const caller = { name: "default/tool", role, program: { deployment: "default/tool", replica: 0, api } };
    return codeOf(await process.settle(outcomeOf(clientOf(3, caller).scale(key, 1))));
  };
  expect(await scaleAs("editor", "namespace")).toBe("no-quorum");
  expect(await scaleAs("operator", "fleet")).toBe("ok");
  const own = clientOf(3, programCaller({ deployment: "default/web", replica: 0, api: "namespace" }));
  for (const write of [() => own.documents.put({ ...key, content: "text" }), () => own.delete(key)])
    expect(codeOf(await process.settle(outcomeOf<unknown>(write())))).toBe("no-quorum");
  // The program's own scale gets past the minority check, to the check of its quota.
  expect(codeOf(await process.settle(outcomeOf(own.scale(key, 2))))).toBe("forbidden");
});

test("one machine of two accepts changes, and says once that they may conflict", async () => {
  await boot(2);
  expect(await must(1, "scale web 2")).not.toContain("may conflict");
  world.powerOff(world.node(2));
  await process.run(15_000);
  for (const words of [
    ...["scale web 1", release("two"), "restart web", "rollout undo web", "stop web", "scale web 2"],
    ...[
      "run web --name other",
      "delete other",
      "namespace open default",
      "namespace quota shop --replicas 9",
    ],
  ])
    expect([words, (await must(1, words)).match(/may conflict/g)?.length]).toEqual([words, 1]);
  expect(await must(1, objects("one"))).toMatch(/settings: this change may conflict/);
});

test("a starting agent accepts changes, and a machine whose peers have shut down needs the confirmation", async () => {
  await boot(3);
  world.powerOff(world.node(3));
  await world.startAgent(world.node(3));
  await must(3, "run web --name other");
  for (const node of [1, 2]) {
    await process.settle(agentOf(world.node(node)).fleet.down({ keep: true, force: true, halt: true }));
    world.powerOff(world.node(node));
  }
  await process.run(15_000);
  await expectRefusal(3, "scale web 1");
  await must(3, "scale web 1 --lost-are-off");
});

test("a confirmation leaves out a machine whose agent was stopped, and says how to go on", async () => {
  await boot(3);
  const [stopped, off] = [world.node(1), world.node(2)];
  await process.settle(world.stopForRestart(stopped));
  await process.run(75_000);
  const advice = `muster node forget ${stopped.name}`;
  expect(await must(3, "recover --lost-are-off")).toMatch(new RegExp(`^not confirmed: .*${advice}\n$`));
  world.powerOff(off);
  const said = await must(3, "scale web 1 --lost-are-off");
  expect(said).toContain(`returns: ${off.name}`);
  expect(said).toContain(advice);
  world.powerOff(stopped);
  await must(3, `node forget ${stopped.name} --yes`);
  expect(await must(3, "recover --lost-are-off")).not.toContain("not confirmed");
});

test("a preview, or a command with invalid arguments, confirms nothing", async () => {
  await boot(3);
  world.powerOff(world.node(1));
  await process.run(8_000);
  for (const words of [release("two").replace("apply", "plan"), "volume forget web n1 --dry-run"])
    expect((await muster(3, `${words} --lost-are-off`)).errors).toContain("changes nothing");
  for (const words of ["scale web many", "scale web 1 --unknown", "scale"])
    expect((await muster(3, `${words} --lost-are-off`)).code).toBe(2);
  expect(await must(3, "nodes")).not.toContain(" off ");
});
