/** Tests of `muster rollout`, against an in-memory fleet. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { uncheckedImages } from "../../../test/unchecked-images.ts";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { runAgainst, type CliResult } from "../testing/cli-harness.ts";

let node: MemoryNode;

beforeEach(async () => {
  node = await createMemoryNode();
});
afterEach(() => node.close());

function muster(text: string, input = ""): Promise<CliResult> {
  return runAgainst(node.socketPath, text.split(" "), input);
}

const manifest = (version: number): string =>
  `{name: web, image: web, env: {VERSION: "${version}"}, update: {order: stop-first}}`;
const plain = (text: string): string => text.replaceAll(/\S+ ago/g, "ago").replaceAll(/ +/g, " ");

test("versions are numbered by declaration, and undo returns to a version that ran", async () => {
  await muster("apply -f - --wait", manifest(1));
  await muster("scale web 2 --wait");
  await muster("apply -f - --wait", manifest(2).replace("{", "{replicas: 2, "));
  const history = (await muster("rollout history web")).out;
  // The rollout may complete at any time from here on.
  expect(plain(history)).toMatch(/^VERSION DECLARED IMAGE OUTCOME\n1 ago web ran\n3 ago web .+\n$/);
  expect(plain((await muster("rollout status web")).out)).toMatch(
    /version: 3, web, declared ago\nstatus: (in progress|complete), 2 of 2 replicas up to date and ready\n/,
  );
  expect((await muster("rollout undo web --wait")).out).toBe("default/web: running, 2 replicas\n");
  expect((await muster("inspect web --manifest")).out).toContain('VERSION: "1"');
  expect(plain((await muster("rollout history web")).out)).toContain("3 ago web ran\n4 ago web");
  expect(await muster("rollout undo web --to 9")).toEqual({
    code: 1,
    out: "",
    errors:
      "muster: default/web has no earlier version 9\n" +
      "next: muster rollout history web -n default lists the available versions\n",
  });
});

test("while updates are paused, no replica is replaced and apply and ps report the pause", async () => {
  await muster("apply -f - --wait", manifest(1));
  expect((await muster("rollout pause web")).out).toBe("default/web: updates are paused\n");
  expect((await muster("rollout pause web")).out).toBe("default/web: updates are paused already\n");
  const waited = await muster("apply -f - --wait", manifest(2));
  expect([waited.code, waited.errors]).toEqual([
    1,
    expect.stringContaining("muster: default/web: updates are paused"),
  ]);
  expect((await muster("ps")).out).toContain("updates are paused");
  expect((await muster("rollout resume web --wait")).out).toBe("default/web: running, 1 replica\n");
  expect((await muster("inspect web --manifest")).out).toContain('VERSION: "2"');
});

test("the first version is in progress until one of its replicas has started", async () => {
  await muster("apply -f -", "{name: web, image: web, after: {db: ready}}");
  expect((await muster("rollout status web")).out).toContain(
    "in progress, 0 of 1 replica up to date and ready",
  );
  expect(plain((await muster("rollout history web")).out)).toContain("web in progress");
  await muster("apply -f - --wait", "{name: db, image: web}");
  expect((await muster("rollout status db")).out).toContain("complete, 1 of 1 replica up to date and ready");
});

const release = (name: string, more = ""): string =>
  `{name: web, image: web, env: {RELEASE: ${name}, PW: {from: pw}}, update: {order: stop-first}, ${more}}`;

function runningContainers() {
  return node.world
    .node(1)
    .machine.all()
    .filter(({ status }) => status.phase === "running");
}

const releaseAndPassword = (): readonly string[] =>
  runningContainers().flatMap(({ spec }) =>
    spec.env.filter((line) => /^(PW|RELEASE)=/.test(line)).toSorted(),
  );

test("undo --to restores the template with the current secret, in one update", async () => {
  await muster("secret set pw", "one");
  for (const name of ["A", "B"]) await muster("apply -f - --wait", release(name));
  await muster("secret set pw --wait", "two");
  expect((await muster("rollout undo web --to 1 --wait")).code).toBe(0);
  expect(releaseAndPassword()).toEqual(["PW=two", "RELEASE=A"]);
  expect(JSON.parse((await muster("rollout status web --json")).out).version).toBe(4);
  expect((await muster("apply -f -", release("A"))).out).toContain("unchanged");
});

test("undo --wait also waits for the update of a secret that only the restored template uses", async () => {
  await muster("secret set pw", "one");
  for (const file of [release("A"), manifest(2)]) await muster("apply -f - --wait", file);
  await muster("secret set pw", "two");
  expect((await muster("rollout undo web --wait")).code).toBe(0);
  expect(releaseAndPassword()).toEqual(["PW=two", "RELEASE=A"]);
});

test("undo without --to after a secret change reports the restored secret version", async () => {
  await muster("secret set pw", "one");
  for (const name of ["A", "B"]) await muster("apply -f - --wait", release(name));
  await muster("secret set pw --wait", "two");
  const { errors } = await muster("rollout undo web --wait");
  expect(errors).toContain("rolls back to secret pw version 1, although version 2 is the newest");
  expect(releaseAndPassword()).toEqual(["PW=one", "RELEASE=B"]);
  await muster("secret set default/pw --again --wait", "two");
  expect(releaseAndPassword()).toEqual(["PW=two", "RELEASE=B"]);
});

test.each([
  ["restart web", "apply -f -"],
  ["secret set pw", "apply -f -"],
  ["secret set pw", "rollout undo web --to 1"],
])("after %s and a bad tag, %s keeps the running replica", async (change, back) => {
  using _unchecked = uncheckedImages();
  await muster("secret set pw", "one");
  await muster("apply -f - --wait", release("A"));
  await muster(`${change} --wait`, "two");
  const ids = (): readonly string[] => runningContainers().map(({ spec }) => spec.id);
  const before = ids();
  await muster("apply -f -", release("A").replace("image: web", "image: wbe"));
  const planned = (await muster("plan -f -", release("A"))).out;
  expect(planned).toContain("no replicas replaced");
  const returned = await muster(`${back} --wait`, release("A"));
  expect([returned.code, ids()]).toEqual([0, before]);
  expect(planned + returned.errors).not.toContain("stops the only replica");
});

test("plan, apply, restart and secret set warn when an update stops the only replica first", async () => {
  const warning = "the update stops the only replica first";
  const db = (version: number): string =>
    `{name: db, image: web, env: {V: "${version}", PW: {from: pw}}, mounts: [{volume: data, target: /data}]}`;
  await muster("secret set pw", "one");
  expect((await muster("apply -f - --wait", db(1))).errors).not.toContain(warning);
  expect((await muster("plan -f -", db(1))).out).not.toContain(warning);
  expect((await muster("plan -f -", db(2))).out).toContain(warning);
  expect((await muster("apply -f - --wait", db(2))).errors).toContain(warning);
  expect((await muster("restart db --wait")).errors).toContain(warning);
  expect((await muster("secret set pw", "one")).errors).toBe("");
  expect((await muster("secret set pw --wait", "two")).errors).toContain(`note: default/db: ${warning}`);
  await muster("apply -f - --wait", "{name: web, image: web}");
  const stateless = "{name: web, image: web, env: {A: b}}";
  expect((await muster("plan -f -", stateless)).out).not.toContain(warning);
  expect((await muster("apply -f -", stateless)).errors).not.toContain(warning);
});

test("plan reports that applying the running template clears the failure of a later version", async () => {
  await muster("apply -f - --wait", manifest(1));
  await muster("apply -f - --wait", manifest(1).replace("{", "{entrypoint: [exit, 3], "));
  const planned = () => muster("plan -f -", manifest(1));
  await waitFor("the update is rolled back", async () => ((await planned()).code === 0 ? true : undefined));
  expect((await planned()).out).toContain("apply clears the failure");
  await muster("apply -f - --wait", manifest(1));
  expect((await planned()).out).not.toContain("apply clears the failure");
  expect((await muster("ps")).out).not.toContain("failed");
});
