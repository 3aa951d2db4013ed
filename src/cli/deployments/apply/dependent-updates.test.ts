/** Tests of `plan` and `apply` with updates that depend on each other, against an in-memory fleet. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../../../test/memory-node.ts";
import { waitFor } from "../../../../test/wait-for.ts";

let node: MemoryNode;
beforeEach(async () => {
  node = await createMemoryNode();
});
afterEach(() => node.close());

/** Returns the manifests of a release. `code` is the exit code of the migration. */
function release(version: number, code = 0): string {
  const env = `env: {V: "${version}"}\nupdate: {watch: 10ms}`;
  return [
    `name: worker\nimage: web\n${env}\nafter: {web: ready}`,
    `name: web\nimage: web\n${env}\nafter: {migrate: ended}`,
    `name: migrate\nimage: job\ncommand: ["${code}"]\nrestart: never\n${env}`,
    `name: cache\nimage: web\n${env}`,
  ].join("\n---\n");
}

const hashOf = async (name: string): Promise<string> => {
  const view: { templateHash: string } = JSON.parse((await node.muster(`inspect ${name} --json`)).out);
  return view.templateHash;
};
const stepsOf = async (command: string, files: string): Promise<readonly string[]> =>
  (await node.muster(command, files)).out.split("\n").filter((line) => line.includes("default/"));

test("a failed job cancels dependent updates, completed updates are reported, and only the failed job reruns", async () => {
  expect(await node.muster("apply -f - --wait", release(1))).toMatchObject({ code: 0 });
  const before = [await hashOf("web"), await hashOf("worker"), await hashOf("migrate")];
  await node.muster("apply -f - --wait", release(1));
  expect(await hashOf("migrate")).toBe(before[2] ?? "");
  expect(await stepsOf("plan -f -", release(2, 9))).toEqual([
    "1. default/migrate: runs once",
    "1. default/cache: change, 1 replica replaced",
    "2. default/web: change, 1 replica replaced once migrate has completed",
    "3. default/worker: change, 1 replica replaced once web is ready",
  ]);
  const { code, errors } = await node.muster("apply -f - --wait", release(2, 9));
  expect(code).toBe(1);
  expect(errors).toContain("default/web was rolled back: default/migrate failed with exit code 9");
  expect(errors).toContain("default/web: update to version 2 cancelled: default/migrate failed");
  expect(errors).toContain("next: fix default/migrate, then apply both deployments again");
  expect(errors).toContain(
    "default/cache was updated and keeps its new version; muster rollout undo cache -n default --to 1 rolls it back",
  );
  expect([await hashOf("web"), await hashOf("worker")]).toEqual(before.slice(0, 2));
  const failed = await hashOf("migrate");
  expect(await stepsOf("plan -f -", release(2, 9))).toContain("1. default/migrate: failed, will run again");
  expect((await node.muster("apply -f - --wait", release(2, 9))).code).toBe(1);
  expect(await hashOf("migrate")).not.toBe(failed);
  expect(await node.muster("apply -f - --wait", release(3))).toMatchObject({ code: 0 });
  expect((await node.muster("ps")).out).not.toContain("failed");
});

test("a partial apply locks nothing, and ps shows what the next update waits for", async () => {
  await node.muster("apply -f - --wait", release(1));
  const endless = release(2).replace("image: job", "image: web");
  await node.muster("apply migrate -f -", endless);
  expect((await node.muster("apply web -f -", endless)).out).toBe(
    "default/web: accepted, 1 replica once migrate has completed\ndefault/migrate: unchanged, 1 replica\n",
  );
  expect((await node.muster("ps")).out).toContain(
    "ok; the update to web waits for default/migrate to complete",
  );
  expect((await node.muster("apply web --only -f - --wait", endless)).out).toBe(
    "default/web: running, 1 replica\n",
  );
});

test("ending a job's run cancels dependent updates, and the job reruns at the next apply", async () => {
  const withJob = (version: number): string =>
    release(version).replace(/restart: never\n(.*)\nupdate: .*/, "job: {tries: 1}\n$1");
  expect(await node.muster("apply -f - --wait", withJob(1))).toMatchObject({ code: 0 });
  const endless = withJob(2).replace("image: job", "image: web");
  await node.muster("apply -f -", endless);
  expect(await node.muster("runs end migrate")).toMatchObject({ code: 0 });
  const output = /update to version 2 cancelled: default\/migrate failed: run 2 ended: by \w/;
  await waitFor("ps shows the reason", async () => output.test((await node.muster("ps")).out) || undefined);
  expect(await stepsOf("plan -f -", endless)).toContain("1. default/migrate: failed, will run again");
});

test.each([
  ["apply webb -f -", 'the files declare no "webb"'],
  ["apply web --prune -f -", "--prune cannot be used with deployment names"],
  ["plan --only -f -", "requires at least one deployment name"],
])("%s is refused", async (command, words) => {
  const { code, errors } = await node.muster(command, release(1));
  expect([code, errors.includes(words)]).toEqual([2, true]);
});
