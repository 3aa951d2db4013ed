/** Tests for commands that would destroy files in an image `VOLUME` that has no mount. */
import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { createMemoryNode, type MemoryNode, MemoryRuntime } from "../../../test/memory-node.ts";
import { pause } from "../../ports/clock.ts";
import { defined } from "../../model/assert.ts";
import { runAgainst } from "../testing/cli-harness.ts";

let node: MemoryNode;

beforeEach(async () => {
  node = await createMemoryNode({ nodes: 2 });
  await node.muster("secret set word", "first");
});

afterEach(() => node.close());

/** Starts `wiki` on n2, and lets it write to `/uploads`. */
async function start(fields: string): Promise<void> {
  const manifest = `{ name: wiki, image: web, place: { prefer: [node=n2] }, ${fields} }`;
  expect(await node.muster("apply -f - --wait", manifest)).toMatchObject({ code: 0 });
  defined(node.world.node(2).machine.all()[0], "its container").writtenVolumes = ["/uploads"];
}

test.each([
  ["volume move wiki --to n1", "mounts: [config:/config]"],
  ["node drain n2 --move-data", "mounts: [config:/config]"],
  ["node drain n2", "replicas: 1"],
  ["secret set word --wait", "env: { WORD: { from: word } }"],
])("`%s` is refused and names the path, unless --discard-unnamed is given", async (command, fields) => {
  await start(fields);
  const promises = (): readonly string[] => node.world.running().map(({ promise }) => promise);
  const before = promises();
  const refused = await node.muster(command, "second");
  expect(refused.errors).toContain('would destroy the files in "/uploads" of default/wiki/0');
  expect(refused.code).toBe(1);
  expect(promises()).toEqual(before);
  expect((await node.muster("nodes")).out).not.toContain("drain");
  expect(await node.muster(`${command} --discard-unnamed`, "second")).toMatchObject({ code: 0 });
  expect(promises()).not.toEqual(before);
});

test.each(["node drain n2", "secret set word"])(
  "`%s` waits for a machine that takes over a second to scan for the files",
  async (command) => {
    await start("env: { WORD: { from: word } }");
    using _slow = spyOn(MemoryRuntime.prototype, "writtenVolumes").mockImplementation(async () => {
      await pause(node.world.clock, 1_200);
      return ["/uploads"];
    });
    const { code, errors } = await node.muster(command, "second");
    expect(errors).toContain("would destroy the files");
    expect(code).toBe(1);
  },
);

/** Makes each file scan exceed the caller's timeout while the machine stays alive. */
function silenceSearch(): Disposable {
  return spyOn(MemoryRuntime.prototype, "writtenVolumes").mockImplementation(async () => {
    await pause(node.world.clock, 8_000);
    return [];
  });
}

test.each(["node drain n2", "secret set word"])(
  "`%s` is refused and names an unresponsive live machine, unless --discard-unnamed is given",
  async (command) => {
    await start("env: { WORD: { from: word } }");
    using _silence = silenceSearch();
    const { code, errors } = await node.muster(command, "second");
    expect(errors).toContain("n2 did not respond");
    expect(errors).toContain("--discard-unnamed");
    expect(code).toBe(1);
    expect((await node.muster("nodes")).out).not.toContain("drain");
    expect(JSON.parse((await node.muster("secret ls --json")).out)).toMatchObject([{ version: 1 }]);
    const discarding = `${command} --discard-unnamed${command.includes("drain") ? " --no-wait" : ""}`;
    expect(await node.muster(discarding, "second")).toMatchObject({ code: 0 });
  },
);

test("a restart names a live machine that does not respond", async () => {
  await start("replicas: 1");
  using _silence = silenceSearch();
  const { code, errors } = await node.muster("restart wiki");
  expect(errors).toContain("n2 did not respond");
  expect(code).toBe(0);
});

test("a secret can be set when the machine of a replica that uses it has just died", async () => {
  await node.close();
  node = await createMemoryNode({ nodes: 3 });
  await node.muster("secret set word", "first");
  await start("env: { WORD: { from: word } }");
  node.world.powerOff(node.world.node(2));
  expect(await node.muster("secret set word", "second")).toMatchObject({ code: 0 });
});

test("a restart names the files that it destroys", async () => {
  await start("replicas: 1");
  const { code, errors } = await node.muster("restart wiki");
  expect(errors).toContain('note: the restart would destroy the files in "/uploads" of default/wiki/0');
  expect(code).toBe(0);
});

test("commands that leave the replica in place are not refused", async () => {
  await start("mounts: [config:/config], env: { WORD: { from: word } }");
  expect(await node.muster("secret set word", "first")).toMatchObject({ code: 0 });
  expect(await node.muster("secret set word --again", "first")).toMatchObject({ code: 0 });
  expect(await node.muster("secret set other", "first")).toMatchObject({ code: 0 });
  expect(await node.muster("node drain n2")).toMatchObject({ code: 0 });
});

test("commands that remove the replica ask on a terminal, and only warn a script", async () => {
  const wiki = (version: number): string =>
    `{ name: wiki, image: web, env: { V: ${version} }, place: { on: [node=n1] } }`;
  for (const version of [1, 2]) await node.muster("apply -f - --wait", wiki(version));
  for (const container of node.world.node(1).machine.all()) container.writtenVolumes = ["/uploads"];
  const terminal = { size: () => ({ columns: 80, rows: 24 }), raw: () => () => {}, onResize: () => () => {} };
  for (const command of [
    "delete wiki",
    "stop wiki",
    "stop --all",
    "scale wiki 0",
    "rollout undo wiki",
    "down",
  ]) {
    const { errors } = await runAgainst(node.socketPath, command.split(" "), "n\n", { terminal });
    expect(`${command}: ${errors}`).toMatch(/destroy the files in "\/uploads".*nothing was changed/s);
  }
  expect((await node.muster("delete --all")).errors).toContain('"/uploads"');
  expect(await node.muster("scale wiki 2")).toMatchObject({
    code: 0,
    errors: expect.not.stringContaining("uploads"),
  });
  expect(await node.muster("delete -f -", wiki(2))).toMatchObject({
    code: 0,
    errors: expect.stringContaining('"/uploads"'),
  });
});

test.each([
  ["an update", "name: wiki, env: { A: b }"],
  ["a scale-down", "name: wiki, replicas: 0"],
  ["pruning", "name: other"],
])("plan and apply name the files that %s destroys", async (_change, fields) => {
  await start("application: shop");
  const run = (command: string, more: string) =>
    node.muster(
      `${command} -f - --application shop --prune`,
      `{ image: web, place: { prefer: [node=n2] }, ${more} }`,
    );
  expect(await run("apply", "name: wiki")).toMatchObject({
    code: 0,
    errors: expect.not.stringContaining("uploads"),
  });
  expect((await run("plan", fields)).out).toContain('"/uploads" of default/wiki/0');
  expect(await run("apply", fields)).toMatchObject({
    code: 0,
    errors: expect.stringContaining('"/uploads" of default/wiki/0'),
  });
});
