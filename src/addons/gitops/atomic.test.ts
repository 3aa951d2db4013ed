/** Tests releases and `atomic=true` against an in-memory agent, with an editor's permissions. */
import { afterEach, beforeEach, expect, setSystemTime, spyOn, test } from "bun:test";
import { join } from "node:path";
import { userAt, type User } from "../../../test/callers.ts";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { notYet, waitFor } from "../../../test/wait-for.ts";
import { readReleases } from "../../applying/releases/history.ts";
import { updateHistory } from "../../applying/releases/stored.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import type { Checkout } from "./checkout.ts";
import { problemsOf } from "./problems.ts";
import { round } from "./round.ts";
import { statusLines, type Status } from "./status.ts";
import { MusterClient } from "../../client/muster-client.ts";

const self = { namespace: "shop", name: "gitops" };
const application = { ...self, application: self.name };
const { signal } = new AbortController();
let node: MemoryNode;
let editor: User;
let head: Checkout | undefined;
let values: Record<string, string>;

const web = (version: number, more = "") => `{ name: web, image: web, env: { V: ${version} }, ${more} }`;
const worker = (more = "") => `{ name: worker, image: web, ${more} }`;
const crashing = worker("entrypoint: [exit, 3]");
const neverStarting = "{ name: zoo, image: web, after: { absent: ready } }";
const migration = (code: number) =>
  `{ name: migrate, image: job, entrypoint: [/job, ${code}], job: { tries: 1 } }`;

const sync = (): Promise<Status> =>
  round(
    { client: editor.client, self, values, signal, log: () => {} },
    async () => head ?? Promise.reject(new Error("no route")),
  );

async function push(commit: string, ...manifests: string[]): Promise<Status> {
  head = { commit, subject: "change", folder: join(node.directory, commit) };
  await Bun.write(join(head.folder, "all.yaml"), manifests.join("\n---\n"));
  return sync();
}

const until = (outcome: Status["outcome"]): Promise<Status> =>
  waitFor(`the outcome is ${outcome}`, async () => {
    const status = await sync();
    return status.outcome === outcome ? status : notYet(statusLines(status).join("; "));
  });
const view = (name: string) => editor.client.inspect({ ...self, name });
const webVersion = async () => (await view("web")).spec.template.containers[0]?.env["V"];
const history = async () =>
  (await readReleases(editor.client, { ...self, application: self.name })).map(
    ({ commit, undoTo }) => `${commit?.id}${undoTo === undefined ? "" : " restored"}`,
  );

beforeEach(async () => {
  node = await createMemoryNode();
  editor = userAt(node, { name: "gitops", role: "editor", namespaces: ["shop"] });
  values = {};
  await push("a", web(1), worker());
  for (const name of ["web", "worker"])
    await waitFor(`${name} has run`, async () => (await view(name)).rollout?.status === "done");
  values = { atomic: "true" };
});
afterEach(() => editor.close().then(() => node.close()));

test("a commit and its pruning are one release, and reverted drift is none", async () => {
  await node.muster("scale shop/web 2");
  expect((await sync()).putBack).toHaveLength(1);
  expect(await push("b", web(2))).toMatchObject({ outcome: "applying" });
  await until("applied");
  expect((await node.muster("ps -n shop")).out).not.toMatch(/worker.* ok/);
  expect(await history()).toEqual(["a", "b"]);
  expect((await readReleases(editor.client, { ...self, application: self.name }))[1]?.changes).toMatchObject([
    { name: "web", action: "change", fields: ["env.V"] },
    { name: "worker", action: "delete" },
  ]);
});

test("a failed commit is undone without the repository, and only the next commit is applied", async () => {
  await push("b", web(2), crashing);
  head = undefined;
  expect((await until("undone")).faults).toEqual(["worker failed"]);
  const status = await push("b", web(2), crashing);
  expect(problemsOf(self, status, Date.now())).toMatchObject([{ message: "commit b failed and was undone" }]);
  expect(await webVersion()).toBe("1");
  await push("c", web(2), worker());
  await until("applied");
  expect(await webVersion()).toBe("2");
  expect(await history()).toEqual(["a", "b", "a restored", "c"]);
});

test("a failed commit whose undo is refused is reported as not undone, and is not applied again", async () => {
  await push("b", web(2, "aliases: [panel]"), worker());
  await until("applied");
  await node.muster("run -n shop --name admin --privileged --alias panel web");
  await push("c", web(3), crashing);
  const status = await until("not-undone");
  expect(status.faults.join()).toContain("the name panel leads to shop/admin");
  expect(problemsOf(self, status, Date.now())).toMatchObject([
    { message: "commit c failed, and its undo was refused" },
  ]);
  expect((await sync()).outcome).toBe("not-undone");
  expect([await webVersion(), (await history()).at(-1)]).toEqual(["3", "c"]);
});

test("an interrupted undo finishes before a newer commit is applied", async () => {
  using steer = spyOn(MusterClient.prototype, "steer").mockImplementation(() =>
    Promise.reject(new Error("reset")),
  );
  await push("b", web(2), crashing);
  await waitFor("the undo is interrupted", async () => (await sync()).trouble);
  expect(await push("c", web(3), worker())).toMatchObject({ commit: { id: "b" } });
  steer.mockRestore();
  await until("applied");
  expect(await history()).toEqual(["a", "b", "a restored", "c"]);
});

test("a commit that cannot start is undone after the timeout, and prunes nothing", async () => {
  values["timeout"] = "1s";
  await push("b", web(2, "place: { on: [disk=none] }"));
  expect((await until("undone")).faults).toEqual(["the release was not complete after 1s"]);
  expect(await webVersion()).toBe("1");
  expect(await view("worker")).toMatchObject({ status: "active" });
});

test.each([
  ["stops", "1s", "image: deaf, stopTimeout: 9h, update: { order: stop-first }"],
  ["starts", undefined, "image: web, probes: { readiness: { tcp: 80 } }, update: { readyWithin: 9h }"],
])("a commit is not undone while a replica %s within its limit", async (step, timeout, fields) => {
  const slow = (version: number): string => `{ name: slow, env: { V: ${version} }, ${fields} }`;
  await push("b", web(1), worker(), slow(1));
  await until("applied");
  if (step === "starts") node.world.sickness = 1;
  await push("c", web(1), worker(), slow(2));
  await waitFor(`the replica ${step}`, async () =>
    (await view("slow")).replicas.some(
      ({ phase, ready }) => !ready && phase === (step === "starts" ? "running" : "releasing"),
    ),
  );
  if (timeout !== undefined) values["timeout"] = timeout;
  const now = performance.now.bind(performance);
  let hours = 0;
  using _clock = spyOn(performance, "now").mockImplementation(() => now() + hours * 3_600_000);
  for (hours of [0, 1, 8]) expect(await sync()).toMatchObject({ outcome: "applying" });
  hours = 10;
  expect((await sync()).outcome).toMatch(/undone/);
});

test("a step of the wall clock neither undoes a release nor postpones its timeout", async () => {
  await push("b", web(2, "place: { on: [disk=none] }"));
  await sync();
  try {
    setSystemTime(Date.now() + 365 * 86_400_000);
    expect(await sync()).toMatchObject({ outcome: "applying" });
    setSystemTime(60_000);
    values["timeout"] = "1s";
    await until("undone");
  } finally {
    setSystemTime();
  }
});

test("a failed migration runs once, and no commit is applied in part around it", async () => {
  await push("b", migration(3), web(2), worker());
  await until("undone");
  expect(await push("c", migration(3), web(3), worker())).toMatchObject({
    outcome: "refused",
    failed: [{ name: "migrate" }],
  });
  expect(await webVersion()).toBe("1");
  expect((await view("migrate")).job?.last?.number).toBe(1);
});

test("a good commit stays if the response to its last write was lost", async () => {
  const declare = editor.client.declare.bind(editor.client);
  using _lost = spyOn(MusterClient.prototype, "declare").mockImplementationOnce((...request) =>
    declare(...request).then(() => Promise.reject(new Error("reset"))),
  );
  expect((await push("b", web(2), worker())).trouble).toBeDefined();
  await until("applied");
  expect((await readReleases(editor.client, application)).at(-1)?.outcome).toBe("succeeded");
});

test("a failure after a return to an applied commit does not undo that commit's release", async () => {
  await push("b", web(2), worker());
  await until("applied");
  expect(await push("c", "{ name: web, invalid: 1 }")).toMatchObject({ outcome: "refused" });
  await node.muster("scale shop/web 2");
  await node.muster("scale shop/worker 2");
  const declare = editor.client.declare.bind(editor.client);
  using _refused = spyOn(MusterClient.prototype, "declare")
    .mockImplementationOnce(declare)
    .mockImplementationOnce(() => Promise.reject(new ProblemError({ code: "conflict", message: "refused" })));
  await push("b", web(2), worker());
  await until("undone");
  expect(await webVersion()).toBe("2");
});

test("a release that is slower than 15 minutes is not reported as applied", async () => {
  values["timeout"] = "60m";
  await push("b", web(1), worker("replicas: 2, place: { on: [disk=none] }"));
  await updateHistory(editor.client, application, (all) =>
    all.map((one) => ({ ...one, atMs: one.atMs - 20 * 60_000 })),
  );
  const status = await sync();
  expect(status).toMatchObject({ outcome: "applying" });
  expect(problemsOf(self, status, Date.now() + 30 * 60_000)).toMatchObject([{ id: "commit" }]);
});

test("a manual change of one deployment does not end the watch of the others", async () => {
  await push("b", web(2), worker(), neverStarting);
  await node.muster("delete shop/web");
  expect(await sync()).toMatchObject({ outcome: "applying" });
});

test("a commit that stops listening is applied only once its port opens", async () => {
  const fields = "ports: [80], update: { watch: 10ms, readyWithin: 9h }";
  await push("b", web(2, fields), worker());
  await until("applied");
  node.world.sickness = 1;
  await push("c", web(3, fields), worker());
  await waitFor("the closed port", async () =>
    (await view("web")).replicas.some(({ message }) => message === "nothing is listening on port 80"),
  );
  expect((await sync()).outcome).toBe("applying");
  node.world.sickness = 0;
  await until("applied");
});
