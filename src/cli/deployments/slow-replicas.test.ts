/** Tests waits for replicas that stop or start slowly, as their specs allow. */
import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { MusterClient } from "../../client/muster-client.ts";
import type { DeploymentView } from "../../model/views.ts";
import { runAgainst, type CliResult } from "../testing/cli-harness.ts";

let node: MemoryNode;
beforeEach(async () => {
  node = await createMemoryNode({ nodes: 2 });
});
afterEach(() => node.close());

const apply = "apply -f - --application shop";
const worker = (version: number, fields = ""): string =>
  `{name: worker, image: deaf, stopTimeout: 9h, env: {V: "${version}"}, ${fields}}`;
const slow = (fields: string): string => `{name: db, image: web, probes: {readiness: {tcp: 80}}, ${fields}}`;
const stopping = /replica \d on n\d is stopping, with a grace period of 9h/;
const isStopping = ({ replicas }: DeploymentView): boolean =>
  replicas.some(({ phase }) => phase === "releasing" || phase === "stopping");
const isStarting = ({ replicas }: DeploymentView): boolean =>
  replicas.some(({ phase, ready }) => phase === "running" && !ready);

/**
 * Runs a command, and advances its clock by a minute at each poll that `isSlow`, for `minutes` in all. Presses
 * Ctrl-C after that, so a command that is still waiting exits with 130.
 */
async function after(
  minutes: number,
  isSlow: (view: DeploymentView) => boolean,
  words: string,
  input?: string,
): Promise<CliResult> {
  const client = new MusterClient(node.socketPath);
  const inspect = client.inspect.bind(client);
  const [now, abort] = [performance.now.bind(performance), new AbortController()];
  let passed = 0;
  using _now = spyOn(performance, "now").mockImplementation(() => now() + passed * 60_000);
  using _inspect = spyOn(MusterClient.prototype, "inspect").mockImplementation(async (key) => {
    const view = await inspect(key);
    if (isSlow(view) && ++passed > minutes) abort.abort();
    return view;
  });
  return await runAgainst(node.socketPath, words.split(" "), input, { interrupted: abort.signal });
}

test.each([
  [`${apply} --wait`, worker(2)],
  [`${apply} --wait`, worker(2, "update: {order: stop-first}")],
  [`${apply} --wait`, '{name: worker, image: web, env: {V: "2"}}'],
  [`${apply} --atomic`, worker(2)],
  [`${apply} --atomic --timeout 3m`, worker(2, "update: {order: stop-first}")],
  ["restart worker --wait", ""],
  ["restart worker/0 --wait", ""],
  ["stop worker --wait", ""],
  ["scale worker 0 --wait", ""],
  ["delete worker --wait", ""],
])("%s outlasts its timeout while a replica uses its grace period, and names it: %s", async (words, file) => {
  await node.muster(`${apply} --wait`, worker(1));
  const { code, errors } = await after(12, words.includes("/0") ? () => true : isStopping, words, file);
  expect([code, errors]).toEqual([130, expect.stringMatching(stopping)]);
});

test.each(["--wait", "--atomic"])(
  "%s succeeds at an explicit timeout if only the old replica has yet to stop",
  async (flag) => {
    await node.muster(`${apply} --wait`, worker(1));
    const { code, out, errors } = await after(200, isStopping, `${apply} ${flag} --timeout 3m`, worker(2));
    expect([code, out]).toEqual([0, "default/worker: running, 1 replica\n"]);
    expect(errors).toMatch(/note: default\/worker: the old version of replica 0 on n\d is stopping/);
  },
);

test.each([
  [`${apply} --wait`, worker(2, "update: {order: stop-first}")],
  ["stop worker --wait", ""],
])("an explicit timeout ends %s while the requested state is not reached", async (words, file) => {
  await node.muster(`${apply} --wait`, worker(1));
  const { code, errors } = await after(12, isStopping, `${words} --timeout 3m`, file);
  expect([code, errors]).toEqual([4, expect.stringMatching(stopping)]);
});

test("the leader's readyWithin does not run while the old replica stops", async () => {
  const file = (version: number): string =>
    `{name: db, image: deaf, stopTimeout: 40s, mounts: ["d:/d"], update: {readyWithin: 2s}, env: {V: "${version}"}}`;
  await node.muster(`${apply} --atomic`, file(1));
  expect(await node.muster(`${apply} --atomic`, file(2))).toMatchObject({ code: 0 });
});

test.each([
  ["--wait", "update: {readyWithin: 9h}", 130],
  ["--atomic", "update: {readyWithin: 9h}", 130],
  ["--wait --timeout 3m", "update: {readyWithin: 9h}", 4],
  ["--wait", "update: {readyWithin: 5m}", 4],
  ["--wait", "", 4],
])("apply %s of a replica that stays unready with {%s} exits with %d", async (flags, fields, expected) => {
  node.world.sickness = 1;
  const { code, errors } = await after(12, isStarting, `${apply} ${flags}`, slow(fields));
  expect(code, errors).toBe(expected);
  if (expected === 130) expect(errors).toMatch(/replica 0 on n\d may take 9h to become ready/);
});

test("the progress line counts further deployments apart from the last state that it shows", async () => {
  node.world.sickness = 1;
  const files = ["a", "b", "c", "d"].map((name) => slow("").replace("db", name)).join("\n---\n");
  const { errors } = await after(40, isStarting, `${apply} --wait --timeout 9h`, files);
  expect(errors).toMatch(/; 1 more change is pending \(/);
});

test("a deployment gets the start time of a dependency that another command has applied", async () => {
  node.world.sickness = 1;
  await node.muster("apply -f -", slow("update: {readyWithin: 9h}"));
  const { code, errors } = await after(12, isStarting, "run web --after db=ready --wait");
  expect([code, errors]).toEqual([130, expect.stringContaining("waits for default/db to be ready")]);
});

test.each(["--atomic", "--atomic --prune", "--wait --prune"])(
  "apply %s prints its notes once, and its progress without a terminal, while it waits",
  async (flags) => {
    const file = (version: number): string => slow(`mounts: ["d:/d"], env: {V: "${version}"}`);
    await node.muster(`${apply} --atomic`, `${file(1)}\n---\n{name: old, image: web}`);
    node.world.sickness = 1;
    const now = performance.now.bind(performance);
    let [early, skippedMs] = ["", 0];
    using _now = spyOn(performance, "now").mockImplementation(() => now() + skippedMs);
    const applying = runAgainst(node.socketPath, `${apply} ${flags}`.split(" "), file(2), {
      wroteError: (errors) => void (early = errors),
    });
    await waitFor("the note", async () => early.includes("down until"));
    await waitFor(
      "a progress line",
      async () => ((skippedMs += 500), /^(default\/|the release: )db: .*\(\d+s\)$/m.test(early)),
    );
    node.world.sickness = 0;
    const { code, errors } = await applying;
    expect([code, errors.match(/down until/g)?.length], errors).toEqual([0, 1]);
  },
);

test("with --json, a long wait prints only its result", async () => {
  await node.muster(`${apply} --wait`, worker(1));
  const { out, errors } = await after(200, isStopping, `${apply} --atomic --timeout 9m --json`, worker(2));
  expect([errors, JSON.parse(out)[0].notes.at(-1)]).toEqual(["", expect.stringMatching(stopping)]);
});
