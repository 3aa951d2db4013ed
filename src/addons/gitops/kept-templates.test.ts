/** Applies unchanged files to deployments that are stored in another form, as a user and through GitOps. */
import { afterEach, beforeEach, describe, expect, spyOn, test } from "bun:test";
import { join } from "node:path";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { round } from "./round.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { ProblemError } from "../../model/problems/problem.ts";

let node: MemoryNode;
let client: MusterClient;
beforeEach(async () => {
  node = await createMemoryNode();
  client = new MusterClient(node.socketPath);
});
afterEach(() => node.close());

const view = (name: string) => client.inspect({ namespace: "shop", name });

async function apply(text: string, names = ""): Promise<void> {
  const { code, errors } = await node.muster(`apply -f - -n shop --wait${names}`, text);
  expect(code, errors).toBe(0);
}

async function sync(text: string, commit = `${Bun.hash(text)}`) {
  const folder = join(node.directory, "tree");
  await Bun.write(join(folder, "all.yaml"), text);
  const { signal } = new AbortController();
  const self = { namespace: "shop", name: "gitops" };
  const running = { client, self, values: { path: "all.yaml" }, signal, log: () => {} };
  return round(running, async () => ({ commit, subject: "change", folder }));
}

/** The second round sees an unchanged commit. */
async function syncTwice(text: string): Promise<void> {
  for (const { outcome, putBack, trouble } of [await sync(text), await sync(text)])
    expect([outcome, putBack, trouble]).toEqual(["applied", [], undefined]);
}

const project = (settings: string, condition = "service_completed_successfully"): string => `
name: shop
services:
  web: { image: web, depends_on: { migrate: { condition: ${condition} } } }
  migrate: { image: job, ${settings} }
`;
/** With this condition, `migrate` is an ordinary deployment. */
const plainProject = (settings: string): string => project(settings, "service_started");
const release = (number: number): string => `restart: "no", environment: { RELEASE: "${number}" }`;
const check = (times: string): string => `${release(1)}, healthcheck: { test: [CMD, exit], ${times} }`;

describe.each([
  ["apply", apply],
  ["GitOps", syncTwice],
])("%s", (_who, declare) => {
  test.each([
    ["the same settings", release(1), release(1)],
    ["a restart limit", 'restart: "on-failure:4"', 'restart: "on-failure:4"'],
    ["another probe", check("interval: 9s, timeout: 9s"), check("interval: 5s, timeout: 9s")],
    ["the restart label", `${release(1)}, labels: { muster.restarted: "2026" }`, release(1)],
  ])("does not repeat a migration that is no job and has %s", async (_what, stored, written) => {
    await apply(plainProject(stored));
    const { templateHash } = await view("migrate");
    await declare(project(written));
    expect(await view("migrate")).toMatchObject({ templateHash });
    expect((await view("migrate")).spec.job).toBeUndefined();

    await declare(project(release(2)));
    expect((await view("migrate")).spec.job).toMatchObject({ tries: 1 });
  });

  test.each([
    ["a service", "image: web"],
    ["a host process", "runtime: process, image: none, command: [/bin/true]"],
    ["a finished job", "image: job, job: {}"],
    ["a service with a secret", "image: web, files: [{path: /key, content: word, secret: true}]"],
  ])("keeps the restart label of %s until its template changes", async (_what, keys) => {
    await apply(`{name: app, ${keys}, labels: {muster.restarted: "2026", team: a}}`);
    const { templateHash } = await view("app");
    await declare(`{name: app, ${keys}, labels: {team: a}}`);
    expect(await view("app")).toMatchObject({ templateHash });

    await declare(`{name: app, ${keys}, labels: {team: b}}`);
    expect((await view("app")).spec.template.labels).toEqual({ team: "b" });
  });
});

test("plan shows no change to a migration that is no job, and an apply of only that service makes none", async () => {
  await apply(plainProject(release(1)));
  const { spec } = await view("migrate");
  expect((await node.muster("plan -f - migrate", project(release(1)))).code).toBe(0);
  await apply(project(release(1)), " migrate");
  expect((await view("migrate")).spec).toEqual(spec);
});

test("apply changes nothing if it cannot read a migration", async () => {
  await apply(plainProject(release(1)));
  const { spec } = await view("migrate");
  using _read = spyOn(MusterClient.prototype, "inspect").mockImplementationOnce(async (key) => {
    expect(key.name).toBe("migrate");
    throw new ProblemError({ code: "no-quorum", message: "no quorum" });
  });
  const { code, errors } = await node.muster("apply -f - migrate", project(release(1)));
  expect([code === 0, errors]).toEqual([false, expect.stringContaining("no quorum")]);
  expect((await view("migrate")).spec).toEqual(spec);
});

test("a migration becomes a job when the user changes its restart policy", async () => {
  await apply(plainProject('restart: "no"'));
  await apply(project('restart: "on-failure:4"'));
  expect((await view("migrate")).spec.job).toMatchObject({ tries: 5 });
});

test("GitOps changes nothing at an unchanged commit if a project is deployed with its own name", async () => {
  const file = (value: string): string =>
    `name: blog\nservices: {db: {image: web, environment: {DB: "${value}"}}}`;
  await sync(file("blog"), "same");
  const { spec } = await view("db");
  const { trouble } = await sync(file("${COMPOSE_PROJECT_NAME}"), "same");
  expect(trouble?.why).toContain("write blog in place of the variable");
  expect((await view("db")).spec).toEqual(spec);
  await syncTwice(file("blog"));
  expect((await view("db")).spec).toEqual(spec);
});
