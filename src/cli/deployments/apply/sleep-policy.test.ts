/** Tests how users declare scale to zero, against an in-memory agent. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../../../test/memory-node.ts";
import { MusterClient } from "../../../client/muster-client.ts";
import { sleepDefaults } from "../../../model/deployment/sleep.ts";
import { parseVersionTag, versionTag } from "../../../model/deployment/spec-version.ts";
import type { DeploymentView } from "../../../model/views.ts";

let node: MemoryNode;
beforeEach(async () => void (node = await createMemoryNode()));
afterEach(() => node.close());

const view = (): Promise<DeploymentView> =>
  new MusterClient(node.socketPath).inspect({ namespace: "default", name: "web" });
const manifest = (scale: string, more = ""): string => `name: web\nimage: web\nscale: ${scale}\n${more}`;
const compose = (more = ""): string =>
  `services:\n  web:\n    image: web\n    x-muster-scale: { min: 0, idle: 1m }\n    ${more}`;
const apply = (text: string) => node.muster("apply -n default -f - --wait", text);

test("the flags set the policy, and the exported manifest applies without a change", async () => {
  await node.muster("run web --scale-min 0 --scale-idle 90s --scale-sleep freeze --scale-wait 5s");
  const { spec } = await view();
  expect([spec.replicas, spec.scale, spec.sleep]).toEqual([
    1,
    undefined,
    { mode: "freeze", idleMs: 90_000, waitMs: 5_000 },
  ]);
  expect((await apply((await node.muster("inspect web --manifest")).out)).code).toBe(0);
  expect((await view()).spec).toEqual(spec);
});

test("a plain Compose service can scale to zero", async () => {
  expect((await apply(compose())).code).toBe(0);
  expect((await view()).spec.sleep).toEqual({ ...sleepDefaults, idleMs: 60_000 });
});

test("a changed policy appears in the plan and in the entity tag, and replaces no replica", async () => {
  await apply(manifest("{ min: 0 }"));
  const before = await view();
  const changed = manifest("{ min: 0, idle: 1h }");
  expect((await node.muster("plan -f -", changed)).out).toMatch(/scale\.idle.*5m.*1h/);
  await apply(changed);
  const after = await view();
  expect(after.replicas[0]?.promise).toBe(before.replicas[0]?.promise);
  expect(parseVersionTag(versionTag(after))?.sleep).toEqual({ ...sleepDefaults, idleMs: 3_600_000 });
  const put = (basis: DeploymentView): Promise<Response> =>
    fetch("http://localhost/v1/deployments/default/web", {
      unix: node.socketPath,
      method: "PUT",
      headers: { "content-type": "application/json", "if-match": versionTag(basis) },
      body: JSON.stringify(before.spec),
    });
  expect([(await put(before)).status, (await put(after)).ok]).toEqual([412, true]);
});

test.each([
  ["{ min: 0, max: 2 }", "cpu is missing"],
  ["{ min: 0, max: 2, cpu: 60% }", "none is reserved"],
  ["{ idle: 1m }", "scale.idle: applies only to replicas that sleep"],
  ["{ min: 1 }", "max is missing"],
  ["{ min: 0, idle: 999ms }", "from 1s to"],
  ["{ min: 0, wait: 121s }", "from 1s to 2m"],
])("scale: %s is refused", async (scale, message) => {
  expect((await apply(manifest(scale))).errors).toContain(message);
});

test.each([
  "guarantee: exclusive",
  "job: {}",
  "place: { everywhere: true }",
  "restart: never",
  "network: host",
  "network: none",
  "ports: [65090]",
])("%j in a manifest with min: 0 gives one error, at its line", async (field) => {
  const { errors } = await apply(manifest("{ min: 0, max: 2, cpu: 60% }", `${field}\nresources: { cpu: 1 }`));
  expect(errors).toMatch(/1 error[^]*:4:\d+: .*cannot be combined with scale to zero/);
});

test.each([
  'restart: "no"',
  "network_mode: host",
  "network_mode: none",
  "deploy: { mode: global }",
  "x-muster-job: {}",
  'ports: ["80:65090"]',
])("%j in a Compose file with min: 0 gives one error, at its line", async (key) => {
  expect((await apply(compose(key))).errors).toMatch(
    /1 error[^]*:5:\d+: .*cannot be combined with scale to zero/,
  );
});

test.each([
  [{ replicas: 2 }, "replicas must be 0 or 1"],
  [{ scale: { min: 2, max: 3, cpuPercent: 60 } }, "scale.min must be 1"],
  [{ guarantee: "exclusive" }, "guarantee cannot be combined with sleep"],
])("the API refuses sleep with %j", async (fields, message) => {
  await node.muster("run web --scale-min 0 --cpu 100m");
  const response = await fetch("http://localhost/v1/deployments/default/web", {
    unix: node.socketPath,
    method: "PUT",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ ...(await view()).spec, ...fields }),
  });
  expect([response.ok, await response.text()]).toEqual([false, expect.stringContaining(message)]);
});

test("scale accepts only 0 and 1, whether the deployment runs or is stopped", async () => {
  await apply(manifest("{ min: 0 }"));
  for (const replicas of [0, 1]) {
    expect(
      await node.agent.deployments.scale(await view(), 3, { requestId: `scale-${replicas}` }),
    ).toMatchObject({ error: { next: expect.stringContaining("a higher scale.max") } });
    await node.muster(`scale web ${replicas}`);
    expect((await view()).spec).toMatchObject({ replicas, sleep: sleepDefaults });
  }
});

test("a one-off run neither inherits nor accepts the policy", async () => {
  await apply(manifest("{ min: 0 }"));
  const { out } = await node.muster("run --from web --manifest");
  expect([out.includes("oneOff"), out.includes("scale")]).toEqual([true, false]);
  for (const source of ["--from web", "--rm web"])
    expect((await node.muster(`run ${source} --scale-min 0`)).errors).toContain("a one-off run cannot sleep");
});

test("a rollback keeps the policy, unless the earlier version cannot sleep", async () => {
  await apply("{ name: web, image: web, network: none }");
  await apply(manifest("{ min: 0 }"));
  await apply(manifest("{ min: 0 }", "env: { A: b }"));
  expect((await node.muster("rollout undo web --to 2")).code).toBe(0);
  expect((await view()).spec.sleep).toEqual(sleepDefaults);
  await node.muster("rollout undo web --to 1");
  expect((await view()).spec.sleep).toBeUndefined();
});
