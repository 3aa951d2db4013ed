/** Tests what the commands that delete or abandon volumes say beforehand. */
import { afterEach, expect, test } from "bun:test";
import { userAt } from "../../../test/callers.ts";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { notYet, waitFor } from "../../../test/wait-for.ts";
import { defined } from "../../model/assert.ts";
import { runAgainst } from "../testing/cli-harness.ts";

let node: MemoryNode;
afterEach(() => node.close());

const terminal = { size: () => ({ columns: 80, rows: 24 }), raw: () => () => {}, onResize: () => () => {} };
const shared = "{ volume: files, target: /f, shared: true }";
const replicated = "name: db, mounts: [data:/d], copies: 2, storage: 64Mi";

async function apply(fields: string): Promise<void> {
  expect(await node.muster("apply -f - --wait", `{ image: web, ${fields} }`)).toMatchObject({ code: 0 });
}

/** Runs a command on a terminal, and declines any prompt. */
async function decline(words: string): Promise<string> {
  const { out, errors } = await runAgainst(node.socketPath, words.split(" "), "n\n", { terminal });
  return `${errors}${out}`.replace(/ +/g, " ");
}

async function until(words: string, pattern: RegExp): Promise<void> {
  await waitFor(String(pattern), async () => {
    const seen = await decline(words);
    return pattern.test(seen) || notYet(seen);
  });
}

test.each([
  ["files", shared],
  ["backup/files", "files:/f"],
])("the volume %s of a scheduled job is kept between runs, until the job is stopped", async (name, mount) => {
  node = await createMemoryNode();
  await apply(`name: backup, mounts: [${mount}], job: { schedule: "@yearly" }`);
  await node.muster("runs begin backup");
  await until("ps", /backup 1\/1/);
  await node.muster("runs end backup --wait");
  await until("volume ls", /declared by job backup\n/);
  expect(await decline(`volume rm ${name} --yes`)).toContain("was kept: it is declared by job backup");
  await apply(replicated);
  expect(await decline("ps")).toMatch(/backup .* - n1 /);
  await node.muster("stop backup --wait");
  expect(await decline(`volume rm ${name}`)).toMatch(
    /all its files on n1 .*backup \(stopped\).*nothing was changed/s,
  );
  expect(await node.muster(`volume rm ${name}`)).toMatchObject({
    code: 0,
    errors: expect.stringContaining("deletes all its files"),
  });
});

test("volume rm removes the volume of a replica that was scaled away, and a leftover without a prompt", async () => {
  node = await createMemoryNode();
  await apply("name: db, replicas: 2, mounts: [{ volume: data, target: /d, perReplica: true }]");
  await node.muster("scale db 1 --wait");
  await until("volume rm db/data.1 --yes", /: removed/);
  await node.muster("delete db --yes --wait");
  expect(await decline("volume rm db/data.0")).toMatch(/^note: .*deletes all its files.*: removed/s);
});

test("volume rm asks before it removes the last copy", async () => {
  node = await createMemoryNode({ nodes: 2 });
  for (const name of ["db", "other"]) {
    await apply(replicated.replace("db", name));
    await until("ps", /n.\+n. /);
    await node.muster(`delete ${name} --yes --wait`);
  }
  await until("volume rm other/data", /n2 keeps the latest data.*: removed/s);
  await defined(node.world.node(2).agent, "an agent").volumes.remove(
    { namespace: "default", name: "db" },
    "data",
  );
  expect(await decline("volume rm db/data")).toMatch(/the last copy .*nothing was changed/s);
  const { out, errors } = await node.muster("volume rm db/data --json");
  expect([JSON.parse(out).notes, errors]).toEqual([[expect.stringContaining("the last copy")], ""]);
});

test("volume rm --old asks while the machine with the moved volume is down", async () => {
  node = await createMemoryNode({ nodes: 3 });
  await apply("name: db, mounts: [data:/d, logs:/l], place: { prefer: [node=n1] }");
  await node.muster("volume move db --to n2");
  expect(await decline("volume rm --old db/logs")).toMatch(/has moved to n2.*old copy removed/s);
  node.world.powerOff(node.world.node(2));
  await until("nodes", /n2 .*dead/);
  expect(await decline("volume rm --old db/data")).toMatch(/last intact copy.*nothing was changed/s);
});

test("the previews name each deployment's loss and the copy that remains, and change nothing", async () => {
  node = await createMemoryNode({ nodes: 3 });
  const { world } = node;
  await node.muster("node taint n3 voter");
  await apply(`${replicated}, place: { prefer: [node=n2] }`);
  for (const name of ["web", "worker"])
    await apply(`name: ${name}, mounts: [${shared}], place: { on: [node=n2] }`);
  await apply("name: safe, mounts: [data:/d], place: { on: [node=n1] }");
  await until("ps", /n2\+n1 - ok/);
  expect(await decline("ps")).toContain("worker 1/1 web n2 - n2 ok");
  await node.muster("stop db --wait");
  world.powerOff(world.node(2));
  await until("node forget n2", /default\/db: replica 0 loses no data: the copy on n1 is current/);
  const preview = await decline("node forget n2");
  expect(preview).toMatch(/\n default\/web: replica 0 loses all files in files.*\n default\/worker: /);
  expect(preview).not.toContain("safe");
  expect(await decline("volume forget web n2")).toMatch(
    /empty volume.*default\/worker also loses.*\[y\/N\]/s,
  );
  expect(await decline("volume rm db/data")).toMatch(/last intact copy.*machine down.*nothing was changed/s);
  expect(await decline("node forget n2")).toBe(preview);
});

test("an editor's dry run of volume forget gives the time of the outdated copy, as the real command does", async () => {
  node = await createMemoryNode({ nodes: 3 });
  const { world } = node;
  await node.muster("node taint n1 voter");
  await apply(`${replicated}, place: { prefer: [node=n2] }`);
  await until("ps", /n2\+n3 ok/);
  world.powerOff(world.node(3));
  await until("ps", /outdated,down/);
  world.powerOff(world.node(2));
  await world.startAgent(world.node(3));
  await until("ps", /waits for n2/);
  await until("node forget n2", /default\/db: replica 0 continues from the copy on n3; writes after .* UTC/);
  const editor = userAt(node, { name: "bob", role: "editor" });
  try {
    const preview = JSON.parse((await editor.muster("volume forget db n2 --dry-run --json")).out);
    expect(preview).toMatchObject({ forgotten: false, notes: [expect.stringContaining("copy on n3")] });
    expect(JSON.parse((await editor.muster("volume forget db n2 --json")).out).notes).toEqual(preview.notes);
  } finally {
    await editor.close();
  }
});

test("an editor's dry run is refused for a deployment that only operators may change", async () => {
  node = await createMemoryNode();
  await apply("name: db, mounts: [data:/d], network: host");
  const editor = userAt(node, { name: "bob", role: "editor" });
  try {
    const { errors } = await editor.muster("volume forget db n1 --dry-run --json");
    expect(JSON.parse(errors).problem.code).toBe("forbidden");
  } finally {
    await editor.close();
  }
});
