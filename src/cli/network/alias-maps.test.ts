import { afterAll, beforeAll, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { notYet, waitFor } from "../../../test/wait-for.ts";
import { defined } from "../../model/assert.ts";
import { isSameVersion, parseVersionTag, versionTag } from "../../model/deployment/spec-version.ts";
import type { DeploymentView } from "../../model/views.ts";

const directory = mkdtempSync(join(tmpdir(), "muster-aliases-"));
const file = join(directory, "db.yaml");
let node: MemoryNode;

async function writeManifest(target: number): Promise<void> {
  const aliases = ["old", { name: "sql", ports: [{ name: "pg", port: 5432, target }] }];
  const allow = ["blog/*", { from: "shop/api", ports: ["53/udp", 6001, "5990-6000"] }];
  await Bun.write(file, JSON.stringify({ name: "db", image: "nginx", subdomain: "sql", aliases, allow }));
}

beforeAll(async () => {
  node = await createMemoryNode({ images: ["nginx"] });
  await writeManifest(6000);
  await node.muster(`apply -f ${file} --wait`);
});
afterAll(async () => {
  await node.close();
  rmSync(directory, { recursive: true });
});

test("inspect and resolve show an alias's ports and the allowed ports", async () => {
  const { out } = await node.muster("inspect db");
  expect(out).toContain("old, sql (balanced pg=5432:6000)");
  expect(out).toContain("blog/*, shop/api (5990-6001 53/udp)");
  const resolved = await waitFor("the alias has the replica", async () => {
    const ran = await node.muster("resolve sql.default -n shop");
    return ran.out.includes("db/0") ? ran.out : notYet(JSON.stringify(ran));
  });
  expect(resolved).toContain("sql (balanced pg=5432:6000) of db");
  expect(resolved).toContain("only shop/api (5990-6001 53/udp) from that namespace");
  expect(JSON.stringify(await node.muster("resolve _http._tcp.sql"))).toContain("has no such port");
});

test("a changed target port shows in plan and changes the ETag, but not the template", async () => {
  const inspect = async (): Promise<DeploymentView> =>
    JSON.parse((await node.muster("inspect db --json")).out);
  const before = await inspect();
  expect(before.spec).toMatchObject({ aliases: ["old"], allow: ["blog/*"] });
  await writeManifest(6001);
  expect((await node.muster(`plan -f ${file}`)).out).toMatch(/aliases[^]*6000[^]*6001/);
  expect(await node.muster(`apply -f ${file}`)).toMatchObject({ code: 0 });
  const after = await inspect();
  expect(after.templateHash).toBe(before.templateHash);
  const basis = defined(parseVersionTag(versionTag(before)), "a version");
  expect(
    [before, after].map(({ spec, templateHash }) => isSameVersion(basis, { ...spec, templateHash })),
  ).toEqual([true, false]);
});
