/** Tests the conditions and error messages of `--wait` against an in-memory fleet. */
import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { uncheckedImages } from "../../../test/unchecked-images.ts";
import type { DeploymentsApi } from "../../api/deployments.ts";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { withoutReadiness } from "../../../test/without-readiness.ts";
import type { DeploymentView } from "../../model/views.ts";
import { knownReads } from "../../../test/known-reads.ts";
import { createApi, type Api } from "../../server/server.ts";
import { MusterClient } from "../muster-client.ts";
import { runAgainst, type CliResult } from "../../cli/testing/cli-harness.ts";
import { waitUntilReady } from "./wait.ts";

const web = { namespace: "default", name: "web" };
const note = "note: default/web: one node: no loss is tolerated\n";
let node: MemoryNode;
let deployments: { -readonly [Name in keyof DeploymentsApi]: DeploymentsApi[Name] };

beforeEach(async () => {
  node = await createMemoryNode();
  ({ deployments } = node.agent);
});
afterEach(() => node.close());

function muster(text: string, input = ""): Promise<CliResult> {
  return runAgainst(node.socketPath, text.split(" "), input);
}

/**
 * Scripts the next responses: each poll gets the next view, and the last view repeats. The returned function
 * counts the polls.
 */
function show(...polls: readonly ((view: DeploymentView) => Partial<DeploymentView>)[]): () => number {
  const inspect = knownReads(deployments);
  let at = 0;
  deployments.find = async (key) => {
    const seen = await inspect(key);
    const look = polls[Math.min(at++, polls.length - 1)];
    return seen.ok && look !== undefined ? { ok: true, value: { ...seen.value, ...look(seen.value) } } : seen;
  };
  return () => at;
}

/** Runs `act` during the waiting command's first poll. */
function atFirstLook(act: () => Promise<unknown>): void {
  const inspect = knownReads(deployments);
  deployments.find = async (key) => {
    deployments.find = inspect;
    await act();
    return inspect(key);
  };
}

/** Advances the client's clock by 1 ms per reading until its second poll, so a slow machine cannot end a wait before that. */
function holdClockUntilSecondPoll(): Disposable {
  const realNow = performance.now.bind(performance);
  let heldMs = realNow();
  const polls = spyOn(MusterClient.prototype, "inspect");
  const now = spyOn(performance, "now").mockImplementation(() =>
    polls.mock.calls.length < 2 ? ++heldMs : realNow(),
  );
  return {
    [Symbol.dispose]() {
      now.mockRestore();
      polls.mockRestore();
    },
  };
}

test("a wait fails when another write supersedes it", async () => {
  await muster("run web");
  atFirstLook(() => deployments.scale(web, 2, { requestId: "other" }));
  expect(await muster("scale web 5 --wait")).toEqual({
    code: 1,
    out: "",
    errors:
      `${note}muster: default/web was changed by another request: it now requests 2 replicas, not 5\n` +
      "next: muster inspect web -n default shows the current spec; run the command again to overwrite it\n",
  });
  atFirstLook(() => muster("apply -f -", "{name: web, image: web, replicas: 3, env: {A: 1}}"));
  const { code, errors } = await muster("scale web 3 --wait --json");
  expect([code, JSON.parse(errors.split("\n").at(-2) ?? "").problem]).toMatchObject([
    1,
    {
      code: "conflict",
      message: "default/web was changed by another request: it now has another spec, 3 replicas of web",
    },
  ]);
  show(() => ({ status: "deleting", desired: 0 }));
  expect((await muster("scale web 3 --wait")).errors).toContain("default/web is being deleted");
});

test("a failed version is reported even if the next version is already rolling out", async () => {
  await muster("run web --wait");
  // This happens when an image and a secret fail together, and the secret is immediately retried alone.
  const failed = {
    version: 2,
    declaredMs: 0,
    images: "web",
    outcome: "failed",
    cause: "exited with 3",
  } as const;
  show(({ templateHash }) => ({
    templateHash: "f".repeat(64),
    rollout: { version: 4, declaredMs: 0, status: "under-way", former: [{ ...failed, templateHash }] },
  }));
  const { errors } = await muster("apply -f - --wait", "{name: web, image: web, env: {A: 1}}");
  expect(errors).toContain("default/web: version 2 failed and was rolled back: exited with 3");
});

test("a deployment that exits during the wait for another one is not reported as running", async () => {
  const inspect = knownReads(deployments);
  let looksSince = 0;
  deployments.find = async (key) => {
    const seen = await inspect(key);
    if (!seen.ok) return seen;
    const hasEnded = looksSince > 3;
    if (key.name !== "web") {
      looksSince += 1;
      return hasEnded ? seen : { ok: true, value: { ...seen.value, replicas: [] } };
    }
    if (!hasEnded) looksSince = 0;
    const ended = (one: DeploymentView["replicas"][number]) => ({
      ...one,
      phase: "completed" as const,
      containers: one.containers.map((all) => ({ ...all, phase: "completed" as const, exitCode: 1 })),
    });
    return hasEnded ? { ok: true, value: { ...seen.value, replicas: seen.value.replicas.map(ended) } } : seen;
  };
  const { code, errors, out } = await muster(
    "apply -f - --wait",
    "{name: web, image: web}\n---\n{name: slow, image: web}\n",
  );
  expect([code, out]).toEqual([1, "default/slow: running, 1 replica\n"]);
  expect(errors).toContain("default/web/0 exited with code 1");
});

test("a wait continues after an identical write, and while only the cohort record is available", async () => {
  await muster("run web");
  atFirstLook(() => deployments.scale(web, 5, { requestId: "other" }));
  expect((await muster("scale web 5 --wait")).out).toBe("default/web: running, 5 replicas\n");
  // A cohort record has neither the replica count nor the template.
  const record = { source: "charter", node: "", index: 0 } as const;
  const polls = show(
    () => ({ epoch: 2, desired: 0, templateHash: "", replicas: [], freshness: record }),
    () => ({}),
  );
  expect((await muster("scale web 4 --wait")).out).toBe("default/web: running, 4 replicas\n");
  expect(polls()).toBeGreaterThan(1);
});

test("a wait survives a restart of the agent", async () => {
  await muster("run web");
  const client = new MusterClient(node.socketPath);
  const write = await client.scale(web, 5);
  await node.api.close(0);
  const reported: string[] = [];
  let again: Promise<Api> | undefined;
  // Restart the agent once the client has noticed its absence.
  const onState = (state: string): void => {
    reported.push(state);
    if (reported.length === 1) again = createApi(node.agent, { socketPath: node.socketPath });
  };
  const options = { timeoutMs: 120_000, signal: new AbortController().signal, onState };
  expect((await waitUntilReady(client, web, write, options)).desired).toBe(5);
  expect(reported[0]).toContain("no agent is listening");
  atFirstLook(async () => void (await again)?.close(0));
  using _clock = holdClockUntilSecondPoll();
  expect(await muster("scale web 4 --wait --timeout 300ms")).toEqual({
    code: 4,
    out: "",
    errors:
      `${note}muster: default/web is still not ready after 0s: no agent is listening on ${node.socketPath}\n` +
      "next: the change remains in effect; muster events web -n default shows its progress\n",
  });
});

test("a scale-down waits for surplus replicas to stop, and a timeout reports them", async () => {
  await muster("run deaf --name web --replicas 3 --stop-timeout 1h --wait");
  const { errors } = await muster("scale web 1 --wait --timeout 300ms");
  expect(errors).toContain("1 of 1 replica running; 2 more still to stop");
});

test("a deleted deployment counts as gone once its name is reused", async () => {
  await muster("run web");
  atFirstLook(() => muster("run web"));
  expect(await muster("delete web --wait")).toEqual({
    code: 0,
    out: "default/web: gone\n",
    errors: "",
  });
  expect((await new MusterClient(node.socketPath).inspect(web)).epoch).toBe(2);
});

test("a slow deletion suggests the command that shows the remaining replicas", async () => {
  await muster("run deaf --name web --stop-timeout 1h --wait");
  expect(await muster("delete web --wait --timeout 300ms")).toEqual({
    code: 4,
    out: "",
    errors:
      "muster: default/web is still not deleted after 0s: 1 replica is still there; replica 0 on n1 is stopping, with a grace period of 1h\n" +
      "next: the deletion continues; muster inspect web -n default shows what is left\n",
  });
});

test("a wait fails when the process fails and is not restarted", async () => {
  const failed = await withoutReadiness(node.agent, () =>
    muster("run job --name web --restart never --wait -- 4"),
  );
  expect(failed).toEqual({
    code: 1,
    out: "",
    errors:
      `${note}muster: default/web/0 exited with code 4, and its restart policy does not restart it\n` +
      "next: muster logs default/web/0 shows its output; muster restart default/web runs it again\n",
  });
  expect((await withoutReadiness(node.agent, () => muster("run job --restart never --wait"))).out).toBe(
    "default/job: completed, 1 replica\n",
  );
});

test("a wait fails immediately when the image does not exist", async () => {
  using _unchecked = uncheckedImages();
  const { code, errors } = await muster("run nosuch --name web --wait");
  expect({ code, errors }).toEqual({
    code: 1,
    errors:
      `${note}muster: default/web/0 cannot start with this spec: image nosuch not found\n` +
      "next: fix the spec and apply it again; if you built the image yourself, load it: docker save nosuch | muster image load -\n",
  });
});

test("an update to a missing image fails the wait immediately, and reapplying the good spec succeeds", async () => {
  using _unchecked = uncheckedImages();
  await muster("apply -f - --wait", "{name: web, image: web}");
  const { code, errors } = await muster("apply -f - --wait", "{name: web, image: 'app:2'}");
  expect([code, errors]).toEqual([1, expect.stringContaining("docker save app:2 | muster image load -\n")]);
  expect((await muster("ps")).out).toMatch(
    / 1\/1 +web +n1 +the update is blocked, .*there is no image app:2/,
  );
  expect(JSON.parse((await muster("inspect web --json")).out).troubles[0]).toMatchObject({
    ...{ kind: "no-image", nodeName: "n1", image: "app:2", needs: "person" },
    helps: [{ kind: "declare-anew" }, { kind: "load-image", image: "app:2" }],
  });
  expect((await muster("events web")).errors).toMatch(/^problem: the update is blocked.*\nnext: /);
  expect(
    (await node.agent.fleet.metrics()).find(({ name }) => name === "muster_deployment_well"),
  ).toMatchObject({
    samples: [{ labels: { namespace: "default", deployment: "web" }, value: 0 }],
  });
  expect((await muster("apply -f - --wait", "{name: web, image: web}")).code).toBe(0);
});

test("a wait includes a replica that has to move", async () => {
  await muster("run web --wait");
  const polls = show(
    ...Array.from({ length: 8 }, () => ({ replicas }: DeploymentView) => ({
      replicas: replicas.map((one) => ({ ...one, misfit: "without disk=ssd" })),
    })),
    () => ({}),
  );
  expect((await muster("scale web 1 --wait")).code).toBe(0);
  expect(polls()).toBeGreaterThan(8);
});

test("a paused rollout is reported immediately, and fails the wait", async () => {
  await muster("apply -f - --wait", "{name: web, image: web}");
  await muster("rollout pause web");
  const { code, errors } = await muster("apply -f - --wait", "{name: web, image: web, env: {A: 1}}");
  expect(code).toBe(1);
  expect(errors).toContain("note: default/web: updates are paused: run muster rollout resume default/web");
  expect(errors).toContain("muster: default/web: updates are paused\nnext: muster rollout resume");
});

test("image load is not suggested for an image that is pulled at every start", async () => {
  using _unchecked = uncheckedImages();
  const { code, errors } = await muster("apply -f - --wait", "{name: web, image: nosuch, pull: always}");
  expect([code, errors]).toEqual([1, expect.stringMatching(/image nosuch not found\n.*apply it again\n$/)]);
});

test("a failure includes the last output of the process", async () => {
  const asked = spyOn(node.agent.containers, "logs").mockImplementation(async () => ({
    ok: true,
    value: (async function* () {
      yield { replica: 0, stream: "stderr" as const, atMs: 0, text: "no password: \u001b[31mset PGPASSWORD" };
    })(),
  }));
  const { errors } = await withoutReadiness(node.agent, () =>
    muster("run job --name web --restart never --wait -- 4"),
  );
  expect(errors).toContain(
    "last output of default/web/0:\n  no password: set PGPASSWORD\nmuster: default/web/0 exited",
  );
  expect(asked.mock.lastCall?.[1]).toMatchObject({ replica: 0, tail: 5, follow: false });
});

test("a crash-looping replica does not count as running, and a timeout reports its restarts", async () => {
  await muster("run job -- 1");
  const inspect = knownReads(deployments);
  const untilRestarted = (times: number) =>
    waitFor(`${times} restarts have happened`, async () => {
      const seen = await inspect({ namespace: "default", name: "job" });
      return seen.ok && seen.value.replicas.some(({ restarts }) => restarts >= times) ? seen : undefined;
    });
  await untilRestarted(0);
  // Make the next poll see two more restarts, however slow the machine is.
  let first: number | undefined;
  deployments.find = async (key) => {
    if (first !== undefined) return untilRestarted(first + 2);
    const seen = await inspect(key);
    first = seen.ok ? seen.value.replicas[0]?.restarts : undefined;
    return seen;
  };
  using _clock = holdClockUntilSecondPoll();
  const { code, errors } = await muster("rollout resume job --wait --timeout 1s");
  expect(code).toBe(4);
  expect(errors).toMatch(/ 0 of 1 replica running; .*restarted \d+ times\n/);
});
