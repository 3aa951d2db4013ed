import { afterEach, beforeEach, expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { userAt } from "../../../test/callers.ts";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { configNamesOf } from "../../model/storage/config.ts";
import { limitsOf } from "../../model/quota/quota.ts";
import { removalMarkerKey } from "../../model/storage/store.ts";
import type { Addon } from "../../addons/addon.ts";
import { addonTable } from "../../addons/table.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { runAgainst } from "../testing/cli-harness.ts";
import { buildAddonDeclaration } from "./declaration.ts";

let node: MemoryNode;
beforeEach(async () => void (node = await createMemoryNode()));
afterEach(() => node.close());

test("an add-on can be added, changed, listed and removed", async () => {
  expect(await node.muster("add tasks port=8001 token=-", "sesame\n")).toMatchObject({
    code: 0,
    out: "tasks/tasks: running, 1 replica\n",
  });
  const changed = await node.muster("add tasks max-tasks=5");
  expect(changed.errors).toContain("keep their values: port, token");
  const { out } = await node.muster("inspect tasks/tasks --manifest");
  for (const part of ["image: muster\n", "port=8001", "max-tasks=5", "/run/secrets/token"])
    expect(out).toContain(part);
  expect(out).not.toContain("sesame");
  const file = join(node.directory, "token");
  for (const saved of ["\ufeffsesame\r\n", "sesame \n", "\nsesame\r\r"]) {
    writeFileSync(file, saved);
    expect((await node.muster(`add tasks token=@${file} --json`)).out).toContain('"changed": false');
  }
  expect((await node.muster("add tasks token=")).errors).toContain("tasks needs token=");

  expect((await node.muster("add tasks token=t -n shop")).code).toBe(0);
  expect((await node.muster("add")).out).toContain("shop/tasks 1/1, tasks/tasks 1/1");
  expect((await node.muster("remove tasks")).errors).toContain("more than once");
  expect((await node.muster("remove shop/tasks")).out).toBe("shop/tasks: gone\n");
  expect((await node.muster("remove tasks")).out).toBe("tasks/tasks: gone\n");
});

test("remove deletes an add-on's store only with --data", async () => {
  const { stores } = new MusterClient(node.socketPath);
  const store = { namespace: "tasks", name: "tasks" };
  await node.muster("add tasks token=t");
  await stores.put(store, "seen", "1");
  expect((await node.muster("remove tasks")).out).toContain("the add-on's store is kept");
  expect(await stores.get(store, "seen")).toBeDefined();
  await node.muster("add tasks token=t");
  expect((await node.muster("remove tasks --data")).out).toContain("the add-on's store was deleted");
  expect(await stores.get(store, "seen")).toBeUndefined();
  await node.muster("add tasks token=t --name other");
  expect((await node.muster("remove other --data")).out).toBe("tasks/other: gone\n");
});

test("an invalid parameter is reported without its value, and nothing changes", async () => {
  const refusals = [
    ["add task", "did you mean tasks?"],
    ["add tasks", "tasks needs token="],
    ["add tasks prot=1", "did you mean port?"],
    ["add tasks port=sesame", "port: expected a whole number"],
    ["add tasks sesame", "argument 1 after tasks is not KEY=VALUE"],
    ["add tasks port=1 port=2", "given twice"],
    ["add tasks token=-", "standard input is empty"],
    ["add tasks token=@/nowhere", "cannot read the file of token"],
  ] as const;
  for (const [text, output] of refusals) {
    const { code, errors } = await node.muster(text);
    expect([code, errors]).toEqual([2, expect.stringContaining(output)]);
    expect(errors).not.toContain("sesame");
  }
  expect((await node.muster("ps -A --json")).out.trim()).toBe("[]");
});

test("add and remove leave a deployment that is not an add-on unchanged", async () => {
  await node.muster("run --name web web");
  expect((await node.muster("add tasks token=t --name web -n default")).errors).toContain(
    "is not the add-on tasks",
  );
  expect((await node.muster("remove web")).errors).toContain("muster delete");
  expect((await node.muster("inspect web --manifest")).out).toContain("image: web");
});

test("a deployment with the add-on label but without api is not treated as an add-on", async () => {
  await node.muster(
    "run --name tasks -n shop -r 0 -l muster.program=tasks web -- internal-program tasks shop/tasks port=9",
  );
  for (const text of ["add tasks token=t -n shop", "add tasks token=t -n shop --manifest"])
    expect(await node.muster(text)).toMatchObject({
      out: "",
      errors: expect.stringContaining("is not the add-on tasks"),
    });
  expect((await node.muster("add")).out).not.toContain("shop/tasks");
});

test("add refuses a store whose values an editor may have written", async () => {
  const editor = userAt(node, { name: "bob", role: "editor", namespaces: ["shop"] });
  const store = { namespace: "shop", name: "tasks" };
  try {
    await node.muster("access add bob --role editor -n shop");
    await editor.client.stores.put(store, "seen", "planted");
    await expect(editor.client.stores.put(store, removalMarkerKey, "")).rejects.toThrow("only an operator");
    expect((await node.muster("add tasks token=t -n shop")).errors).toContain(
      "an editor of shop may have written",
    );
    expect((await node.muster("add tasks token=t -n shop --keep-data")).code).toBe(0);

    await node.muster("remove shop/tasks");
    expect((await node.muster("add tasks token=t -n shop")).code).toBe(0);
    await node.muster("remove shop/tasks");
    await editor.client.stores.put(store, "seen", "changed");
    expect((await node.muster("add tasks token=t -n shop")).errors).toContain("may have written");
  } finally {
    await editor.close();
  }
});

test.each(addonTable.map((one): [string, Addon] => [one.name, one]))(
  "%s has limits under a quota, and mounts nothing that an editor could have prepared",
  (name, program) => {
    const { fault: _fault, ...unchecked } = program;
    const parameters = program.parameters.map(({ required: _required, ...one }) => one);
    const typed = {
      host: "fleet.example.org",
      address: "192.0.2.100",
      repository: "https://example.org/shop.git",
    };
    const quota = { cpuMillis: 4_000, memoryBytes: 2 ** 32 };
    const { declarations } = buildAddonDeclaration(
      { ...unchecked, parameters },
      { namespace: "shop", name },
      typed,
      undefined,
      quota,
    );
    for (const { spec } of declarations) {
      expect(limitsOf(spec.template).unlimited).toBeUndefined();
      expect(configNamesOf(spec.template)).toEqual([]);
      expect(
        spec.template.containers.flatMap(({ mounts }) => mounts).filter(({ kind }) => kind !== "tmpfs"),
      ).toEqual([]);
    }
  },
);

test("under a quota, a new add-on gets limits and a running add-on without limits is not replaced", async () => {
  await node.muster("add tasks token=t");
  await node.muster("namespace quota tasks --cpu 1 --memory 1Gi");
  expect((await node.muster("add tasks token=t --json")).out).toContain('"changed": false');
  expect((await node.muster("add tasks token=t --name second port=8001")).code).toBe(0);
  expect((await node.muster("add tasks token=t --name second --json")).out).toContain('"changed": false');
});

test("when the quota rejects an apply, the error names the deployment without limits and nothing changes", async () => {
  await node.muster("namespace quota default --cpu 4 --memory 4Gi");
  const web = (more: string): string =>
    `{ name: web, image: web, resources: { cpu: 100m, memory: 32Mi }${more} }`;
  await node.muster("apply -f - --wait", web(""));
  const before = (await node.muster("inspect web --manifest")).out;
  const release = `{ name: migrate, image: job, job: {} }\n---\n${web(", env: { V: '2' }, after: { migrate: ended }")}`;
  const { code, errors } = await node.muster("apply -f - --wait", release);
  expect([code, errors]).toEqual([1, expect.stringMatching(/quota[^]*migrate/)]);
  expect((await node.muster("inspect web --manifest")).out).toBe(before);
  expect((await node.muster("ps")).out).not.toContain("migrate");
});

test("the image `muster` in a Compose file refers to a registry image", async () => {
  const composed = await node.muster("apply -f - --manifest", "name: a\nservices: {b: {image: muster}}");
  expect(composed.out).toContain("image: docker.io/library/muster\n");
});

test("add --help and add --manifest work without an agent", async () => {
  const ask = (text: string) => runAgainst(join(node.directory, "none.sock"), text.split(" "));
  expect((await ask("add tasks --help")).out).toMatch(/port +port on every node \(default: 8000\)/);
  expect((await ask("add tasks token=t --manifest")).out).toContain("127.0.0.1:8000:8000");
  for (const address of ["0.0.0.0", "::", "192.0.2.7"])
    expect((await ask(`add tasks token=t address=${address} --manifest`)).code).toBe(0);
});
