/**
 * Checks that a failure maps to the same problem code for every operation, on whichever node the container
 * runs.
 */
import { afterAll, beforeAll, expect, test } from "bun:test";
import type { ContainersApi } from "../../api/containers.ts";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { withoutReadiness } from "../../../test/without-readiness.ts";
import { defined } from "../../model/assert.ts";
import type { Outcome } from "../../model/outcome.ts";
import type { Problem, ProblemCode } from "../../model/problems/problem.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { RuntimeError, type ContainerRuntime } from "../../ports/container-runtime.ts";

const key = { namespace: "default", name: "web" };
/** The error that every node's runtime throws for requests to a container. */
let failure: RuntimeError | undefined;
let node: MemoryNode;
let containers: ContainersApi;

beforeAll(async () => {
  node = await createMemoryNode({ nodes: 2, doubles: { runtime: failing } });
  ({ containers } = node.agent);
  await node.muster("run web --replicas 2 --wait");
  const holders = (await node.agent.deployments.list("default"))
    .filter(isKnown)
    .flatMap(({ replicas }) => replicas);
  expect(holders.map(({ nodeName }) => nodeName).toSorted()).toEqual(["n1", "n2"]);
});
afterAll(() => node.close());

function failing(runtime: ContainerRuntime): ContainerRuntime {
  const { attach, copyOut, exec } = runtime;
  const orFail =
    <Sent extends unknown[], Reply>(act: (...asked: Sent) => Promise<Reply>) =>
    async (...asked: Sent): Promise<Reply> => {
      if (failure !== undefined) throw failure;
      return act(...asked);
    };
  return { ...runtime, attach: orFail(attach), copyOut: orFail(copyOut), exec: orFail(exec) };
}

/** Returns the problems of exec, attach and copy for both replicas. */
async function collectProblems(): Promise<readonly (Problem | undefined)[]> {
  const request = { args: ["exit", "0"], env: [] };
  const outcomes: Outcome<unknown, Problem>[] = [];
  for (const replica of [0, 1])
    outcomes.push(
      await containers.exec(key, { replica }, request),
      await containers.attach(key, { replica }, undefined),
      await containers.copyOut(key, { replica }, "/x"),
    );
  return outcomes.map((outcome) => (outcome.ok ? undefined : outcome.error));
}

test.each<[RuntimeError["info"], ProblemCode, string]>([
  [{ code: "not-running", id: "x" }, "conflict", "the container is not running"],
  [{ code: "no-such-container", id: "x" }, "conflict", "the container is not running"],
  [{ code: "bad-command", id: "x", detail: "there is no user y" }, "invalid-request", "there is no user y"],
  [{ code: "failed", id: "x", detail: "no luck" }, "internal", "no luck"],
])("%p is reported identically by both nodes", async (info, code, message) => {
  failure = new RuntimeError("x failed", info);
  try {
    const expected = [0, 0, 0, 1, 1, 1].map((replica) => ({
      code,
      message: `default/web/${replica}: ${message}`,
    }));
    expect(await collectProblems()).toMatchObject(expected);
  } finally {
    failure = undefined;
  }
});

test("a stopped replica yields conflict, and a missing replica yields not-found", async () => {
  await withoutReadiness(node.agent, () => node.muster("run job --restart never --wait"));
  const job = { ...key, name: "job" };
  const request = { args: ["exit", "0"], env: [] };
  // On a busy machine, the job is briefly running before it exits.
  await waitFor("the job has finished", async () =>
    (await containers.exec(job, {}, request)).ok ? undefined : true,
  );
  for (const choice of [{}, { replica: 0 }])
    for (const asked of [containers.exec(job, choice, request), containers.attach(job, choice, undefined)])
      expect(await asked).toMatchObject({ ok: false, error: { code: "conflict" } });
  const { signal } = new AbortController();
  for (const asked of [
    containers.exec(key, { replica: 7 }, request),
    containers.attach(key, { replica: 7 }, undefined),
    containers.copyOut(key, { replica: 7 }, "/x"),
    containers.restart(key, 7),
    containers.logs(key, { replica: 7, follow: false, signal }),
    containers.exec(key, { container: "side" }, request),
    containers.restart(key, 0, "side"),
  ])
    expect(await asked).toMatchObject({ ok: false, error: { code: "not-found" } });
});

test("a request to a powered-off node fails as unreachable", async () => {
  const view = await node.agent.deployments.inspect(key);
  const there = view.ok ? view.value.replicas.find(({ nodeName }) => nodeName === "n2") : undefined;
  node.world.powerOff(node.world.node(2));
  const choice = { replica: defined(there, "the replica on n2").replica };
  const asked = await containers.exec(key, choice, { args: ["exit", "0"], env: [] });
  expect(asked).toMatchObject({ ok: false, error: { code: "unreachable" } });
});
