/** Tests of releases whose replicas count as ready although their ports are closed. */
import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../../../test/memory-node.ts";
import { waitFor } from "../../../../test/wait-for.ts";
import { MusterClient } from "../../../client/muster-client.ts";
import { runAgainst } from "../../testing/cli-harness.ts";
import { speedUpUptime } from "../../../client/waiting/testing/fast-uptime.ts";

const apply = "apply -f - --application shop";
const warning = "nothing is listening on port 80; treated as ready anyway";
const web = (version: number): string =>
  `{name: web, image: web, ports: [80], env: {V: "${version}"}, update: {watch: 10ms, readyWithin: 4s}}`;
let node: MemoryNode;
const output = async (words: string): Promise<string> => (await node.muster(words)).out;

speedUpUptime();
beforeEach(async () => {
  node = await createMemoryNode();
  await node.muster(`${apply} --atomic`, `${web(1)}\n---\n{name: old, image: web, replicas: 0}`);
  // Every probe fails.
  node.world.sickness = 1;
});
afterEach(() => node.close());

test("apply --wait, ps and the history report a closed port until it opens", async () => {
  expect(await node.muster(`${apply} --wait`, web(2))).toMatchObject({
    code: 0,
    errors: expect.stringContaining(`note: default/web: ${warning}`),
  });
  expect(await output("ps")).toContain(warning);
  expect(await output("rollout history shop")).toEndWith("in progress\n");
  node.world.sickness = 0;
  await waitFor("the success", async () => (await output("rollout history shop")).endsWith("succeeded\n"));
  expect(await output("ps")).not.toContain(warning);
});

test("--atomic neither succeeds nor prunes while the port is closed", async () => {
  const client = new MusterClient(node.socketPath);
  const inspect = client.inspect.bind(client);
  const abort = new AbortController();
  let polls = 0;
  using _spy = spyOn(MusterClient.prototype, "inspect").mockImplementation(async (key) => {
    const view = await inspect(key);
    if (view.rollout?.status === "done" && view.replicas[0]?.message === warning && ++polls === 4)
      abort.abort();
    return view;
  });
  const { code, errors } = await runAgainst(node.socketPath, `${apply} --atomic --prune`.split(" "), web(2), {
    interrupted: abort.signal,
  });
  expect(code).toBe(130);
  expect(errors).toContain("the release was undone");
  expect(errors).not.toContain("default/old");
});

test("--atomic accepts a closed port if the earlier version did not listen either", async () => {
  await node.muster(`${apply} --wait`, web(2));
  expect(await node.muster(`${apply} --atomic`, web(3))).toMatchObject({
    code: 0,
    errors: expect.stringContaining(warning),
  });
});
