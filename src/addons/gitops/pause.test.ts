/** Tests `muster gitops pause` and `resume` against the add-on's main loop and an in-memory agent. */
import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { join } from "node:path";
import { userAt } from "../../../test/callers.ts";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { MusterClient } from "../../client/muster-client.ts";
import type { Checkout } from "./checkout.ts";
import { readPause } from "./pause.ts";
import { round } from "./round.ts";
import { run } from "./run.ts";

const self = { namespace: "shop", name: "gitops" };
const web = "{ name: web, image: web }";
let node: MemoryNode;
let client: MusterClient;
let head: Checkout;

beforeEach(async () => {
  node = await createMemoryNode();
  client = new MusterClient(node.socketPath);
  head = { commit: "1", subject: "first", folder: join(node.directory, "tree") };
  await Bun.write(join(head.folder, "web.yaml"), web);
  await muster(
    "apply -f - --wait",
    "{ name: gitops, image: web, api: namespace, labels: { muster.program: gitops } }",
  );
});
afterEach(() => node.close());

const muster = (text: string, input?: string) => node.muster(`${text} -n shop`, input);
const running = (signal: AbortSignal) => ({ client, self, values: { every: "9999m" }, signal, log() {} });
const oneRound = () => round(running(new AbortController().signal), async () => head);
const desired = async () => (await client.inspect({ ...self, name: "web" })).desired;

function start(checkOut: (signal: AbortSignal) => Promise<Checkout> = async () => head): AsyncDisposable {
  const stop = new AbortController();
  const ended = run(running(stop.signal), checkOut);
  return { [Symbol.asyncDispose]: () => (stop.abort(), ended) };
}

test("pause waits for a running apply and survives a restart, and resume reverts the manual change", async () => {
  const [begun, release] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const declare = client.declare.bind(client);
  spyOn(client, "declare").mockImplementationOnce(async (...request) => {
    begun.resolve();
    await release.promise;
    return declare(...request);
  });
  {
    await using _addOn = start();
    await begun.promise;
    expect(await muster("gitops pause --timeout 1ms")).toMatchObject({
      code: 4,
      errors: expect.stringContaining("shop/gitops has not confirmed the pause"),
    });
    release.resolve();
    expect(await muster("gitops pause")).toMatchObject({ code: 0, out: expect.stringContaining("paused") });
    expect(await desired()).toBe(1);
  }
  expect((await muster("stop web")).errors).toContain(
    "revert this change after muster gitops resume -n shop",
  );
  await oneRound();
  expect(await desired()).toBe(0);
  expect((await muster("gitops")).out).toStartWith("paused: ");
  await using _addOn = start();
  expect((await muster("gitops resume")).out).toBe("shop/gitops: resumed\n");
  await waitFor("the stop is reverted", async () => (await desired()) === 1 || undefined);
  expect(JSON.parse((await muster("gitops --json")).out)).toMatchObject({ isPaused: false });
});

test("the main loop reports a pause as a problem, and clears it", async () => {
  const report = spyOn(client, "reportProblems").mockResolvedValue({ isShown: true });
  const reported = (...ids: readonly string[]) =>
    waitFor(
      `the problems are [${ids.join()}]`,
      async () =>
        Bun.deepEquals(
          report.mock.calls.at(-1)?.[0].problems.map(({ id }) => id),
          ids,
        ) || undefined,
    );
  await muster("gitops pause --timeout 1ms");
  await using _addOn = start();
  await reported("paused");
  await muster("gitops resume");
  await reported();
});

test("pause does not wait for a fetch that hangs", async () => {
  const fetching = Promise.withResolvers<void>();
  await using _addOn = start((signal) => {
    fetching.resolve();
    return new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
  });
  await fetching.promise;
  expect((await muster("gitops pause")).code).toBe(0);
});

test("pausing a stopped add-on succeeds immediately, and fails in a namespace without the add-on", async () => {
  await muster("stop gitops --wait");
  expect((await muster("gitops resume")).out).toBe("shop/gitops: was not paused\n");
  expect((await muster("gitops pause")).code).toBe(0);
  expect(await readPause({ client, self })).toBeDefined();
  expect((await node.muster("gitops pause -n blog")).errors).toContain("no GitOps add-on");
});

test("a misspelled subcommand prints the valid subcommands", async () => {
  expect((await muster("gitops puase")).errors).toContain("the subcommands of gitops are pause and resume");
});

test("a viewer who requests the status is referred to the add-on's log", async () => {
  const viewer = userAt(node, { name: "ann", role: "viewer", namespaces: ["shop"] });
  const { code, errors } = await viewer.muster("gitops");
  await viewer.close();
  expect({ code, errors }).toEqual({ code: 1, errors: expect.stringContaining("muster logs shop/gitops") });
});

test("each manual change of a managed deployment prints the command that pauses GitOps", async () => {
  const note = /^note: shop\/web: GitOps manages .* muster gitops pause -n shop$/m;
  const other = "{ name: web, image: web, env: { A: b } }";
  // `rollout undo` only rolls back to a version that has run for a while.
  const settled = () =>
    waitFor(
      "the rollout is done",
      async () => (await client.inspect({ ...self, name: "web" })).rollout?.status === "done" || undefined,
    );
  for (const text of ["scale web 2", "stop web", "apply -f -", "rollout undo web", "delete web"]) {
    await oneRound();
    await settled();
    expect((await muster(text, other)).errors, text).toMatch(note);
    if (text !== "delete web") await settled();
  }
  await muster("apply -f -", "{ name: mine, image: web }");
  for (const text of ["scale mine 2", "stop --all"])
    expect((await muster(text)).errors).not.toContain("GitOps");
});
