/** Tests the mount `snapshot` against an in-memory node. */
import { afterAll, expect, test } from "bun:test";
import { userAt } from "../../../../test/callers.ts";
import { createMemoryNode } from "../../../../test/memory-node.ts";
import { notYet, waitFor } from "../../../../test/wait-for.ts";
import { defined } from "../../../model/assert.ts";

const node = await createMemoryNode();
const editor = userAt(node, { name: "bob", role: "editor" });
afterAll(() => editor.close().then(() => node.close()));

await node.muster("apply -f - --wait", "{name: db, image: web, mounts: ['data:/data']}");
await node.muster("volume snapshot db --name first");
const { id } = defined((await node.agent.snapshots.list({})).snapshots[0], "a snapshot");
const readOnly = `{snapshot: "${id}", target: /s, readOnly: true}`;
const job = (name: string, mounts = readOnly): string =>
  `{name: ${name}, image: web, job: {}, mounts: [${mounts}]}`;

const shows = (name: string, text: string) =>
  waitFor(text, async () => {
    const { out } = await node.muster(`inspect ${name} --json`);
    return out.includes(text) || notYet(out);
  });

test.each([
  ["only a job", job("a").replace("job: {},", "")],
  ["is not the ID", job("a", "{snapshot: ../x, target: /s}")],
  ["has subpath", job("a", `{snapshot: "${id}", target: /s, subpath: data}`)],
  ["would change it", job("a", `${readOnly}, "tmpfs:/s/tmp"`)],
])("an invalid mount is refused with '%s'", async (message, manifest) => {
  expect((await node.muster("apply -f -", manifest)).errors).toContain(message);
});

test("a job cannot write to a finished snapshot, or read that of another namespace", async () => {
  await node.muster("apply -f -", job("writer", `{snapshot: "${id}", target: /s}`));
  await node.muster("apply -f - -n other", job("reader"));
  await shows("writer", "set readOnly");
  await shows("other/reader", `no snapshot ${id} of the namespace other`);
  expect(node.world.running()).toHaveLength(1);
});

test("an import is writable, and waits for its job", async () => {
  const { snapshots } = node.agent;
  const begun = await snapshots.beginImport(
    { of: { namespace: "default", name: "db" }, name: "a", atMs: 0, volumes: ["data"], bytes: 1 },
    {},
  );
  await node.muster("apply -f -", job("filler", `{snapshot: "${begun.id}", target: /s}`));
  await shows("filler", '"phase": "running"');
  await snapshots.finishImport(begun);
  await node.muster("apply -f -", job("late", `{snapshot: "${begun.id}", target: /s}`));
  await shows("late", "no snapshot");
  expect((await snapshots.operation(begun)).stage).toBe("importing");
});

test("only an operator's job mounts a snapshot, which cannot be removed meanwhile", async () => {
  expect((await editor.muster("apply -f -", job("reader"))).errors).toContain("mounts a snapshot");
  await node.muster("apply -f -", job("reader"));
  await shows("reader", '"phase": "running"');
  expect(
    (await node.muster("apply -f -", (await node.muster("inspect reader --manifest")).out)).out,
  ).toContain("unchanged");
  expect((await editor.muster("exec reader -- sh")).errors).toContain("only an operator");
  expect((await node.muster("volume rm db@first --yes")).errors).toContain("is using the snapshot");
  await node.muster("stop reader --wait");
  expect(await node.muster("volume rm db@first --yes")).toMatchObject({ code: 0 });
});
