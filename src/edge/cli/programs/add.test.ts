import { afterEach, beforeEach, expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { createMemoryNode, type MemoryNode } from "../../../../test/memory-node.ts";
import { tasks } from "../../../programs/tasks/tasks.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { runAgainst } from "../cli-bench.ts";
import { additionOf } from "./added.ts";

let node: MemoryNode;
beforeEach(async () => void (node = await createMemoryNode()));
afterEach(() => node.close());

test("a program is added, changed, listed and removed", async () => {
  expect(await node.muster("add tasks port=8001 token=-", "sesame\n")).toMatchObject({
    code: 0,
    out: "tasks/tasks: running, 1 replica\n",
  });
  const changed = await node.muster("add tasks max-tasks=5");
  expect(changed.errors).toContain("kept as before: port, token");
  const { out } = await node.muster("inspect tasks/tasks --manifest");
  for (const part of ["image: muster\n", "port=8001", "max-tasks=5", "/run/secrets/token"])
    expect(out).toContain(part);
  expect(out).not.toContain("sesame");
  const file = join(node.directory, "token");
  writeFileSync(file, "\ufeffsesame\r\n");
  expect((await node.muster(`add tasks token=@${file} --json`)).out).toContain('"changed": false');
  expect((await node.muster("add tasks token= --manifest")).out).not.toContain("/run/secrets");

  expect((await node.muster("add tasks -n shop")).code).toBe(0);
  expect((await node.muster("add")).out).toContain("shop/tasks 1/1, tasks/tasks 1/1");
  expect((await node.muster("remove tasks")).errors).toContain("more than once");
  expect((await node.muster("remove shop/tasks")).out).toBe("shop/tasks: gone\n");
  expect((await node.muster("remove tasks")).out).toBe("tasks/tasks: gone\n");
});

test("a program's store goes only with --data", async () => {
  const { stores } = new MusterClient(node.socketPath);
  const store = { namespace: "tasks", name: "tasks" };
  await node.muster("add tasks");
  await stores.put(store, "seen", "1");
  expect((await node.muster("remove tasks")).out).toContain("its store stays");
  expect(await stores.get(store, "seen")).toBeDefined();
  await node.muster("add tasks");
  expect((await node.muster("remove tasks --data")).out).toContain("its store is deleted");
  expect(await stores.get(store, "seen")).toBeUndefined();
  await node.muster("add tasks --name other");
  expect((await node.muster("remove other --data")).out).toBe("tasks/other: gone\n");
});

test("what is wrong is named, without the value, and changes nothing", async () => {
  const refusals = [
    ["add task", "did you mean tasks?"],
    ["add tasks prot=1", "did you mean port?"],
    ["add tasks port=sesame", "port: expected a whole number"],
    ["add tasks sesame", "word 1 after tasks is not KEY=VALUE"],
    ["add tasks port=1 port=2", "given twice"],
    ["add tasks token=-", "standard input is empty"],
    ["add tasks token=@/nowhere", "cannot read the file of token"],
  ] as const;
  for (const [words, said] of refusals) {
    const { code, errors } = await node.muster(words);
    expect([code, errors]).toEqual([2, expect.stringContaining(said)]);
    expect(errors).not.toContain("sesame");
  }
  const needy = { ...tasks, parameters: [{ name: "url", help: "where", required: true }] } as const;
  expect(() => additionOf(needy, { namespace: "a", name: "b" }, {}, undefined)).toThrow(
    "tasks needs url= (where)",
  );
  expect((await node.muster("ps -A --json")).out.trim()).toBe("[]");
});

test("a deployment that is no program is neither replaced nor removed", async () => {
  await node.muster("run --name web web");
  expect((await node.muster("add tasks --name web -n default")).errors).toContain("is not the program tasks");
  expect((await node.muster("remove web")).errors).toContain("muster delete");
  expect((await node.muster("inspect web --manifest")).out).toContain("image: web");
});

test("the image `muster` of a Compose file comes from a registry", async () => {
  const composed = await node.muster("apply -f - --manifest", "name: a\nservices: {b: {image: muster}}");
  expect(composed.out).toContain("image: docker.io/library/muster\n");
});

test("help and manifest need no agent", async () => {
  const ask = (words: string) => runAgainst(join(node.directory, "none.sock"), words.split(" "));
  expect((await ask("add tasks --help")).out).toMatch(/port +the port on every machine \(default: 8000\)/);
  expect((await ask("add tasks --manifest")).out).toContain("127.0.0.1:8000:8000");
  for (const address of ["0.0.0.0", "::", "192.0.2.7"])
    expect((await ask(`add tasks address=${address} --manifest`)).errors).toBe("");
});
