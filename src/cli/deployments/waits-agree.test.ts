/** Shows each wait the same states of a deployment, and compares their verdicts. */
import { expect, spyOn, test } from "bun:test";
import { waitForVersions } from "../../applying/releases/progress.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { waitForUsers } from "../../client/waiting/restored-users.ts";
import { versionWorks } from "../../client/waiting/working.ts";
import { moveData } from "../../client/waiting/volume-move.ts";
import { waitUntilReady, waitUntilRestarted } from "../../client/waiting/wait.ts";
import { CommandFailure } from "../../client/failures.ts";
import { singleContainer } from "../../model/deployment/template.ts";
import type { MoveView } from "../../model/storage/volume-move.ts";
import type { DeploymentView, ReplicaView } from "../../model/views.ts";
import { baselineOf, problemsOf, withWorkingReplicas } from "../machine/nodes/upgrade/health.ts";
import { database, fleetViews } from "../testing/fleet-views.ts";
import { causeText } from "../../model/causes/cause.ts";
import { readyWithinMsDefault } from "../../model/deployment/update-policy.ts";

const key = { namespace: "shop", name: "db" };
const options = { timeoutMs: 30_000, signal: new AbortController().signal };
const pollMs = 4_000;
const template = singleContainer({
  image: "db",
  mounts: [{ kind: "volume", volume: "data", target: "/d", readOnly: false }],
});
const healthy: DeploymentView = { ...database(), spec: { ...key, replicas: 1, template } };
const exited = (exitCode: number): Partial<ReplicaView> => ({
  phase: "completed",
  ready: false,
  containers: [{ name: "db", phase: "completed", ready: false, restarts: 0, isInit: false, exitCode }],
});

/** Returns a client that shows the replica in a state, and on whose clock each poll takes `pollMs`. */
function showing(state: (poll: number) => Partial<ReplicaView>) {
  let polls = 0;
  const clock = spyOn(performance, "now").mockImplementation(() => polls * pollMs);
  const next = (): DeploymentView => {
    const change = { restarts: 1, ...state(++polls) };
    return { ...healthy, replicas: healthy.replicas.map((one) => ({ ...one, ...change })) };
  };
  const client = Object.assign(new MusterClient("/nonexistent"), {
    inspect: async () => next(),
    deployments: async () => [next()],
  });
  return { client, next, polls: () => polls, [Symbol.dispose]: () => clock.mockRestore() };
}

type Shown = ReturnType<typeof showing>;

const succeeds = (wait: Promise<unknown>): Promise<boolean> =>
  wait.then(
    () => true,
    (error: unknown) => (error instanceof CommandFailure ? false : Promise.reject(error)),
  );
const eventually = (check: () => boolean): boolean => Array.from({ length: 6 }, check).includes(true);

const waits: Record<string, (shown: Shown) => Promise<boolean> | boolean> = {
  "--wait": ({ client }) => {
    const write = { ...healthy, deployment: healthy.id, index: 1, changed: true, notes: [] };
    return succeeds(waitUntilReady(client, key, write, options));
  },
  "restart of a replica": ({ client }) =>
    succeeds(waitUntilRestarted(client, key, { replica: 0, before: 0 }, options)),
  "--atomic": ({ client }) => succeeds(waitForVersions(client, [key], options)),
  restore: ({ client }) => succeeds(waitForUsers(client, { of: key }, [healthy], options)),
  move: ({ client }) => {
    const move = { ...key, stage: "moved", to: "n1", volumes: [], deployments: [{ ...key, replicas: [0] }] };
    spyOn(client, "beginMove").mockResolvedValue(move as unknown as MoveView);
    spyOn(client, "deployments").mockResolvedValueOnce([healthy]);
    return succeeds(moveData(client, key, { ...options, async onView() {}, onState() {} }));
  },
  GitOps: ({ next }) => eventually(() => versionWorks(next())),
  upgrade: ({ next }) =>
    eventually(
      () =>
        problemsOf(withWorkingReplicas(fleetViews(next())), baselineOf([fleetViews(healthy)])).length === 0,
    ),
};

test.each<[string, boolean, (poll: number) => Partial<ReplicaView>]>([
  ["is ready", true, () => ({})],
  ["is ready on a node whose clock is ahead", true, () => ({ sinceMs: Date.now() + 3_600_000 })],
  ["is ready on a node whose clock is behind", true, () => ({ sinceMs: Date.now() - 3_600_000 })],
  ["has restarted once", true, (poll) => ({ restarts: poll < 2 ? 1 : 2 })],
  ["is asleep", true, () => ({ sleep: "asleep" })],
  ["has succeeded", true, () => exited(0)],
  ["has failed", false, () => exited(1)],
  ["is not ready", false, () => ({ ready: false })],
  ["is stopping", false, () => ({ phase: "releasing", ready: false })],
  ["passes its trial", true, (poll) => ({ trialLeftMs: poll < 2 ? 1_000 : 0 })],
  [
    "is ready at each poll, but restarts its trial",
    false,
    (poll) => ({ restarts: poll, trialLeftMs: 3_000 }),
  ],
])("all waits agree on a replica that %s", async (_state, runs, state) => {
  for (const [name, wait] of Object.entries(waits)) {
    using shown = showing(state);
    expect(await wait(shown), name).toBe(runs);
  }
});

test.each<[string, Partial<DeploymentView>]>([
  [
    "a leader of the previous release ends the rollout",
    { rollout: { version: 2, declaredMs: 0, status: "under-way", former: [] } },
  ],
  ["a leader responds", { freshness: { ...healthy.freshness, source: "member" } }],
])("a ready version does not count as working until %s", (_until, change) => {
  expect([versionWorks(healthy), versionWorks({ ...healthy, ...change })]).toEqual([true, false]);
});

test("a release does not fail because a replica of the replaced version crashes", async () => {
  const crashing = { templateHash: "replaced", phase: "backoff", ready: false, restarts: 9 } as const;
  using shown = showing((poll) => (poll < 3 ? crashing : {}));
  expect(await succeeds(waitForVersions(shown.client, [key], options))).toBe(true);
});

test("a default timeout outlasts the start period of an image, and then readyWithin", async () => {
  const [periodPolls, readyPolls] = [3, readyWithinMsDefault / pollMs];
  const message = causeText("in-start-period");
  using shown = showing((poll) => ({ ready: false, ...(poll <= periodPolls && { message }) }));
  using _sleep = spyOn(Bun, "sleep").mockResolvedValue();
  const wait = waitForVersions(shown.client, [key], { ...options, timeoutMs: pollMs, work: { seenMs: 0 } });
  await expect(wait).rejects.toThrow("is not complete");
  expect(shown.polls()).toBe(periodPolls + readyPolls);
});
