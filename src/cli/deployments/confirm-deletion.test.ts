import { afterAll, expect, test } from "bun:test";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { runAgainst } from "../testing/cli-harness.ts";

const node = await createMemoryNode();
afterAll(() => node.close());

const db = "{name: db, application: shop, image: web, mounts: [data:/data]}";
const cache = "{name: cache, application: shop, image: web}";
const web = "{name: web, application: shop, image: web, after: {cache: ready}}";
const fileOf = (...manifests: readonly string[]): string => manifests.join("\n---\n");

async function deploy(namespace: string): Promise<void> {
  expect(await node.muster(`apply -n ${namespace} -f - --wait`, fileOf(db, cache, web))).toMatchObject({
    code: 0,
  });
}

async function namesIn(namespace: string): Promise<readonly string[]> {
  const { out } = await node.muster(`ps -n ${namespace}`);
  return out
    .split("\n")
    .slice(1, -1)
    .map((line) => line.split(/ +/)[1] ?? "");
}

test("without a terminal, a deployment with data or dependent services is deleted only with --yes", async () => {
  await deploy("one");
  for (const [words, input, reason] of [
    ["db", "", "one/db: its mounted data is kept"],
    ["cache", "", "one/cache: it is needed by one/web"],
    ["-f -", fileOf(web, db), "one/db: its mounted data is kept"],
    ["-f -", cache, "one/cache: it is needed by one/web"],
  ] as const) {
    const { code, errors } = await node.muster(`delete -n one ${words}`, input);
    expect(errors).toContain(reason);
    expect(errors).toContain("add --yes");
    expect(code).toBe(2);
  }
  expect(await namesIn("one")).toEqual(["cache", "db", "web"]);
  for (const words of ["web", "cache", "db --yes"]) await node.muster(`delete -n one ${words} --wait`);
  expect(await namesIn("one")).toEqual([]);
});

test("a terminal asks, and deletes only after a yes", async () => {
  await deploy("two");
  const terminal = { size: () => ({ columns: 80, rows: 24 }), raw: () => () => {}, onResize: () => () => {} };
  const answer = (text: string) =>
    runAgainst(node.socketPath, ["delete", "two/db", "--wait"], text, { terminal });
  expect((await answer("\n")).errors).toMatch(/data is kept.*\nContinue\?.*not confirmed/s);
  expect(await namesIn("two")).toContain("db");
  await answer("y\n");
  expect(await namesIn("two")).not.toContain("db");
});

test("a whole project needs no confirmation, unless a service of another namespace needs it", async () => {
  await deploy("three");
  await node.muster("apply -n other -f - --wait", "{name: report, image: web, after: {three/db: ready}}");
  const deleteProject = () => node.muster("delete -n three -f - --wait", fileOf(db, cache, web));
  expect((await deleteProject()).errors).toContain("three/db: it is needed by other/report\n");
  await node.muster("delete other/report");
  expect(await deleteProject()).toMatchObject({ code: 0 });
  expect(await namesIn("three")).toEqual([]);
});
