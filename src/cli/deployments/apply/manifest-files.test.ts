/** Tests of how input files are classified, and which namespace their deployments get. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { existsSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createMemoryNode, type MemoryNode } from "../../../../test/memory-node.ts";
import { runAgainst, type CliResult } from "../../testing/cli-harness.ts";

let node: MemoryNode;
let folder: string;

beforeEach(async () => {
  node = await createMemoryNode();
  folder = await mkdtemp(join(tmpdir(), "muster-files-"));
});
afterEach(async () => {
  await node.close();
  await rm(folder, { recursive: true });
});

const compose = "name: shop\nservices:\n  web: { image: web, restart: always }\n";

async function file(name: string, text: string): Promise<string> {
  const path = join(folder, name);
  await Bun.write(path, text);
  return path;
}

const muster = (...args: readonly string[]): Promise<CliResult> => runAgainst(node.socketPath, args);

test("a Compose project's name is the namespace unless -n is given", async () => {
  const path = await file("compose.yaml", compose);
  expect((await muster("apply", "-f", path)).out).toBe("shop/web: accepted, 1 replica\n");
  expect((await muster("apply", "-f", path, "-n", "other")).out).toBe("other/web: accepted, 1 replica\n");
  expect((await muster("plan", "-f", path)).out).toStartWith("shop/web: unchanged\n");
});

test("ps in an empty namespace names the namespaces that have deployments", async () => {
  await node.muster("run web --name web -n shop");
  expect(await node.muster("ps")).toMatchObject({
    code: 0,
    errors:
      "note: the namespace default is empty, but there are deployments in shop: use -n shop, or -A for all namespaces\n",
  });
  for (const quiet of ["ps -n shop", "ps -A", "ps --json"])
    expect((await node.muster(quiet)).errors).toBe("");
});

test("the error for a missing file lists the files that exist", async () => {
  const folder = node.directory;
  const missing = `apply -f ${folder}/compose.yml`;
  expect((await node.muster(missing)).errors).toContain(`next: ${folder} has no .yaml, .yml or .json file\n`);
  await Bun.write(`${folder}/compose.yaml`, "");
  expect(await node.muster(missing)).toMatchObject({
    code: 2,
    errors: `muster: there is no file ${folder}/compose.yml\nnext: files in that directory: ${folder}/compose.yaml\n`,
  });
  expect((await node.muster(`apply -f ${folder}/no/compose.yml`)).errors).toContain(
    `next: there is no folder ${folder}/no either\n`,
  );
});

test("apply --manifest converts a Compose file to equivalent manifests", async () => {
  const { out } = await muster("apply", "--manifest", "-f", await file("compose.yaml", compose));
  expect(out).toBe(
    "name: web\nnamespace: shop\napplication: shop\nimage: web\nprobes:\n  readiness: image\nallowNewPrivileges: true\nhostname: web\n",
  );
  await muster("apply", "-f", await file("compose.yaml", compose));
  expect((await muster("plan", "-f", await file("web.yaml", out))).out).toStartWith("shop/web: unchanged\n");
});

test("later Compose files override earlier ones, and manifests in the same command are not merged", async () => {
  const paths = [
    await file("compose.yaml", compose),
    await file("more.yaml", "services: { web: { environment: { A: '1' } } }\n"),
    await file("own.yaml", "name: own\nimage: web\n"),
  ];
  const { out } = await muster("apply", "--manifest", ...paths.flatMap((path) => ["-f", path]));
  expect(out.match(/^(name|namespace|  A): .*$/gm)).toEqual([
    "name: own",
    "name: web",
    "namespace: shop",
    '  A: "1"',
  ]);
});

test("apply creates a bind-mounted directory, and plan does not", async () => {
  const path = await file("compose.yaml", `${compose.replace(" }", ", volumes: ['./data:/data'] }")}`);
  await muster("plan", "-f", path);
  expect(existsSync(join(folder, "data"))).toBe(false);
  const { errors } = await muster("apply", "-f", path);
  expect(existsSync(join(folder, "data"))).toBe(true);
  expect(errors).toContain(`note: ${path}:3:49: this local path is bind-mounted`);
});
