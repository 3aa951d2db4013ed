/** Tests of releases whose replicas do not open their ports. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../../../test/memory-node.ts";
import { waitFor } from "../../../../test/wait-for.ts";

const apply = "apply -f - --application shop";
const warning = "nothing is listening on port 80; treated as ready anyway";
const web = (version: number): string =>
  `{name: web, image: web, ports: [80], env: {V: "${version}"}, update: {watch: 10ms, readyWithin: 4s}}`;
let node: MemoryNode;
const output = async (words: string): Promise<string> => (await node.muster(words)).out;

beforeEach(async () => {
  node = await createMemoryNode();
  await node.muster(`${apply} --atomic`, `${web(1)}\n---\n{name: old, image: web, replicas: 0}`);
});
afterEach(() => node.close());

test.each(["--wait", "--atomic"])("apply %s and ps only report a port that was never open", async (flag) => {
  // Every probe fails.
  node.world.sickness = 1;
  expect(await node.muster(`${apply} ${flag}`, web(2))).toMatchObject({
    code: 0,
    errors: expect.stringContaining(`note: default/web: ${warning}`),
  });
  expect(await output("ps")).toContain(warning);
  node.world.sickness = 0;
  await waitFor("the open port", async () => !(await output("ps")).includes(warning));
});

test.each(["--wait", "--atomic --prune"])(
  "apply %s fails and names a port that has closed",
  async (flags) => {
    await node.muster(`${apply} --wait`, web(2));
    node.world.sickness = 1;
    const { code, errors } = await node.muster(`${apply} ${flags}`, web(3));
    expect([code, errors]).toEqual([1, expect.stringContaining("nothing is listening on port 80")]);
    expect(errors).not.toContain(warning);
    expect(await output("ps")).toContain("old");
    expect(await output("rollout history shop")).toMatch(/failed|undone/);
  },
);

test("a wait that times out before readyWithin names the closed port", async () => {
  const patient = (version: number): string => web(version).replace("4s", "1h");
  await node.muster(`${apply} --wait`, patient(2));
  node.world.sickness = 1;
  await node.muster(apply, patient(3));
  await waitFor("the closed port", async () => (await output("ps")).includes("nothing is listening"));
  expect(await node.muster(`${apply} --wait --timeout 100ms`, patient(3))).toMatchObject({
    code: 4,
    errors: expect.stringMatching(/is still not ready after .*nothing is listening on port 80/),
  });
});
