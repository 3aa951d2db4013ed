/** Tests of the output for a deployment that depends on others, against an in-memory fleet. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../../../test/memory-node.ts";
import { waitFor } from "../../../../test/wait-for.ts";

let node: MemoryNode;
beforeEach(async () => {
  node = await createMemoryNode();
});
afterEach(() => node.close());

const statusOf = async (name: string): Promise<string> => {
  const { out } = await node.muster("ps");
  const line = out.split("\n").find((one) => one.split(/\s+/)[1] === name) ?? "";
  return line.split(/\s{2,}/).at(-1) ?? "";
};

test("a deployment reports the dependency that it waits for, and starts when that is ready", async () => {
  const { code, errors } = await node.muster("run web --after db=ready --wait --timeout 300ms");
  expect(code).toBe(4);
  expect(errors).toContain("0 of 1 replica running; waits for default/db to be ready");
  const absent = "waits for default/db to be ready: there is no such deployment yet";
  await waitFor(
    "the output reports that db is missing",
    async () => (await statusOf("web")) === absent || undefined,
  );
  const { out } = await node.muster("inspect web");
  expect(out).toMatch(/^after: +default\/db=ready$/m);
  expect((await node.muster("inspect web --manifest")).out).toContain("after:\n  db: ready\n");
  await node.muster("run web --name db --wait");
  expect((await node.muster("scale web 2 --wait")).out).toBe("default/web: running, 2 replicas\n");
  const events = (await node.muster("events web")).out;
  expect(events).toContain("created with 1 replica of web, after default/db=ready");
  expect(events).toContain("default/db is ready");
});

test("apply follows the dependencies in a file, and changing them replaces no replica", async () => {
  const web = "name: web\nimage: web\n";
  const job = "---\nname: migrate\nimage: job\nrestart: never\nafter: {db: running}\n";
  const all = `${web}after: {db: ready, migrate: ended}\n${job}---\nname: db\nimage: web\n`;
  expect((await node.muster("apply -f - --wait", all)).out).toBe(
    "default/web: running, 1 replica\ndefault/migrate: completed, 1 replica\ndefault/db: running, 1 replica\n",
  );
  const plan = await node.muster("plan -f -", web);
  expect(plan.out).toContain("default/web: change, no replicas replaced\n  after.db: ready -> (none)\n");
  const before = await node.agent.deployments.inspect({ namespace: "default", name: "web" });
  expect((await node.muster("apply -f - --wait", `${web}after: {other: ready}\n`)).out).toContain("running");
  const after = await node.agent.deployments.inspect({ namespace: "default", name: "web" });
  expect(after.ok && after.value.replicas).toEqual(before.ok ? before.value.replicas : []);
});

test("--wait fails early when a dependency has failed permanently", async () => {
  const job = "name: migrate\nimage: job\ncommand: ['4']\nrestart: never\n";
  const { code, errors } = await node.muster(
    "apply -f - --wait",
    `${job}---\nname: web\nimage: web\nafter: {migrate: ended}\n`,
  );
  expect(code).toBe(1);
  expect(errors).toContain("default/migrate/0 exited with code 4");
  expect(errors).toContain(
    "default/web cannot start: it waits for default/migrate to complete: it has failed, and is not started again",
  );
  expect((await node.muster("apply -f - --wait", job.replace("4", "0"))).code).toBe(0);
  expect((await node.muster("scale web 2 --wait")).out).toBe("default/web: running, 2 replicas\n");
});

test("a dependency cycle is reported", async () => {
  await node.muster("run web --name a --after b=ready");
  await node.muster("run web --name b --after a=running");
  expect(await statusOf("a")).toBe(
    "dependency cycle: default/a waits for default/b, default/b for default/a",
  );
  expect((await node.muster("run web --name c --after c=ready")).code).toBe(2);
  expect((await node.muster("run web --after b=done")).errors).toContain("NAME=ready");
  expect((await node.muster("delete a --yes --wait")).out).toBe("default/a: gone\n");
});
