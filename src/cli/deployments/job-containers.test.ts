/** Tests of jobs with sidecars and with moved image tags, against an in-memory fleet. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";

let node: MemoryNode;

beforeEach(async () => {
  node = await createMemoryNode();
});
afterEach(() => node.close());

const job = (exitCode: number, proxy: string): string =>
  `{name: dump, job: {tries: 1}, containers: [{name: work, image: job, entrypoint: [/job, "${exitCode}"]}, {name: proxy, image: web, ${proxy}}]}`;

test.each([
  [0, "ok"],
  [7, "failed"],
])("with a sidecar, a program that exits with %d gives the result %s", async (exitCode, result) => {
  await node.muster("apply -f - --wait", job(exitCode, "sidecar: true"));
  expect(JSON.parse((await node.muster("runs dump --json")).out).runs).toMatchObject([{ result, exitCode }]);
});

test("the status names the container that keeps a run open", async () => {
  await node.muster("apply -f -", job(7, ""));
  const cause = "work exited with 7, but the run stays open for proxy: set sidecar: true";
  await waitFor("ps names the cause", async () => (await node.muster("ps")).out.includes(cause) || undefined);
});

test("the first container is refused as a sidecar", async () => {
  const { errors } = await node.muster("apply -f -", "{name: dump, image: job, sidecar: true}");
  expect(errors).toContain("the first container cannot be a sidecar");
});

test.each([
  ["always", "BUILD=2"],
  ["missing", "BUILD=1"],
])("after a push, the next run of a scheduled job with pull: %s has %s", async (pull, build) => {
  const { registry } = node.world;
  const { machine } = node.world.node(1);
  const builds: unknown[] = [];
  machine.watch(({ id }) => builds.push(machine.get(id)?.spec.env.find((line) => line.startsWith("BUILD="))));
  const config = { entrypoint: ["/job"], command: [], workingDirectory: "/", user: "" };
  registry.publish("report", { ...config, env: ["BUILD=1"] });
  await node.muster(
    "apply -f -",
    `{name: report, image: report, pull: ${pull}, job: {schedule: "0 0 29 2 *"}}`,
  );
  await node.muster("runs begin report --wait");
  registry.publish("report", { ...config, env: ["BUILD=2"] });
  await node.muster("runs begin report --wait");
  expect(builds).toEqual(["BUILD=1", build]);
});

test("rollout status does not count a replica that has failed", async () => {
  await node.muster("apply -f - --wait", '{name: once, image: job, restart: never, entrypoint: [/job, "7"]}');
  await waitFor("ps reports the failure", async () => (await node.muster("ps")).out.includes("failed"));
  expect((await node.muster("rollout status once")).out).toContain("0 of 1 replica up to date and ready");
});
