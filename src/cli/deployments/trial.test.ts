/** The trial of a new version as users see it, with its real length on the agents' virtual clock. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { defined } from "../../model/assert.ts";
import { trialMsDefault } from "../../model/deployment/trial.ts";

let node: MemoryNode;
beforeAll(async () => {
  node = await createMemoryNode({ hasFullTrial: true });
});
afterAll(() => node.close());

const crashes = "entrypoint: [/crash-after, '3000']";
const probe = "probes: {readiness: {exec: [exit, '0'], period: 1s}}";
let count = 0;

/** Returns the commands for a new namespace, whose deployment is `web`. */
function project() {
  const namespace = `n${++count}`;
  const run = async (words: string, input?: string) => {
    const beganMs = node.world.clock.now();
    const { code, out, errors } = await node.muster(`-n ${namespace} ${words}`, input);
    return { code, text: out + errors, tookMs: node.world.clock.now() - beganMs };
  };
  const view = async () => {
    const found = await node.agent.deployments.inspect({ namespace, name: "web" });
    return defined(found.ok ? found.value : undefined, "a view");
  };
  const apply = (fields: string, flags = "--wait") =>
    run(
      `apply -f - --application app ${flags}`.trim(),
      `{name: web, ${fields.startsWith("containers") ? "" : "image: web, "}${fields}}`,
    );
  /** Returns the longest trial that the leader reports until all replicas are ready. */
  const longestTrialMs = async (replicas: number): Promise<number> => {
    let longest = 0;
    await waitFor("the replicas are ready", async () => {
      const seen = await view();
      longest = Math.max(longest, ...seen.replicas.map(({ trialLeftMs = 0 }) => trialLeftMs));
      return seen.running === replicas;
    });
    return longest;
  };
  return { run, view, apply, longestTrialMs };
}

test.each(["--wait", "--atomic"])(
  "%s waits for the trial, and all reports agree on its end",
  async (flag) => {
    const { apply, run, view } = project();
    const { code, tookMs } = await apply("replicas: 2", flag);
    expect(code).toBe(0);
    expect(tookMs).toBeGreaterThanOrEqual(trialMsDefault);
    expect((await view()).rollout?.status).toBe("done");
    expect((await run("rollout history app")).text).toContain("succeeded");
    for (const target of [`web/${(await view()).replicas[0]?.replica}`, "web"])
      expect((await run(`restart ${target} --wait`)).tookMs).toBeGreaterThanOrEqual(trialMsDefault);
  },
);

test.each([
  ["a service", crashes],
  [
    "a sidecar beside a probed container",
    `containers: [{name: main, image: web, ${probe}}, {name: side, image: web, sidecar: true, ${crashes}}]`,
  ],
])("the wait fails for %s that crashes after 3 s, also when it is repeated", async (_what, fields) => {
  const { apply, view } = project();
  for (let round = 0; round < 2; round++) {
    const { code, text } = await apply(fields, "--wait --timeout 1s");
    expect(text).toContain("is still not ready after 1s");
    expect(code).not.toBe(0);
  }
  expect((await view()).rollout?.status).toBe("under-way");
});

test("a timeout within the trial names the time that is left", async () => {
  const { apply, longestTrialMs, run } = project();
  await apply("update: {watch: 1h}", "");
  await longestTrialMs(1);
  expect((await apply("update: {watch: 1h}", "--wait --timeout 100ms")).text).toMatch(
    /1 replica must keep running for 3\d{3} s more/,
  );
  expect((await run("rollout status web")).text).toContain("must keep running");
});

test("a rolling update to a version that crashes after 3 s keeps the working replicas", async () => {
  const { apply, view } = project();
  await apply("replicas: 4");
  const before = (await view()).replicas.map(({ promise }) => promise);
  expect((await apply(`replicas: 4, ${crashes}`)).text).toContain("rolled back");
  expect((await view()).replicas.map(({ promise }) => promise)).toEqual(expect.arrayContaining(before));
});

test("a passed probe needs no trial, and neither do more replicas of a working version", async () => {
  const probed = project();
  await probed.apply(probe, "");
  expect(await probed.longestTrialMs(1)).toBe(0);
  const { apply, run, longestTrialMs } = project();
  await apply("replicas: 1");
  await run("scale web 3");
  expect(await longestTrialMs(3)).toBeLessThanOrEqual(350);
});

const crashesAfterProbe = `${probe}, entrypoint: [/crash-after, '4000']`;

test.each([1, 3])("--atomic undoes %d replicas that crash after they have passed their probes", async (n) => {
  const { apply } = project();
  await apply(`replicas: ${n}, ${probe}`);
  const { code, text } = await apply(`replicas: ${n}, ${crashesAfterProbe}`, "--atomic");
  expect([code, text]).toEqual([1, expect.stringContaining("the release was undone")]);
  expect(text.match(/^muster: /gm)).toHaveLength(1);
});

test("an undo after an automatic rollback says that the rollback has happened", async () => {
  const { apply, run } = project();
  await apply(probe);
  await apply("entrypoint: [/crash-after, '10']");
  expect((await run("rollout undo web")).text).toContain("was already rolled back");
});
test("--atomic undoes a first version that crashes after it has passed its probes", async () => {
  const { code, text } = await project().apply(crashesAfterProbe, "--atomic");
  expect([code, text]).toEqual([1, expect.stringContaining("the release was undone")]);
});

test.each(["--wait", "--atomic"])("a host leads to its old port after a failed apply %s", async (flag) => {
  const { apply, view } = project();
  const hosts = (port: number): string => `hosts: [{host: a${count}.example.org, port: ${port}}]`;
  await apply(hosts(8_080));
  const { programs } = (await view()).spec;
  expect((await apply(`${hosts(80)}, entrypoint: [/crash-after, '1000']`, flag)).text).toContain(
    "rolled back",
  );
  expect((await view()).spec.programs).toEqual(defined(programs, "the hosts"));
});
