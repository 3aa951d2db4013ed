/** Tests which Compose services become jobs, including after an upgrade. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../../../../test/memory-node.ts";
import type { DeploymentSpec } from "../../../../model/deployment/spec.ts";

let node: MemoryNode;
beforeEach(async () => {
  node = await createMemoryNode();
});
afterEach(() => node.close());

const file = (settings: string, condition = "service_completed_successfully"): string => `
name: shop
services:
  web: { image: web, restart: "no", depends_on: { migrate: { condition: ${condition} } } }
  migrate: { image: job, ${settings} }
`;

async function declared(
  text: string,
): Promise<{ out: string; web: DeploymentSpec; migrate: DeploymentSpec }> {
  const { code, out, errors } = await node.muster("apply -f - --wait", text);
  expect(code, errors).toBe(0);
  const specOf = async (name: string): Promise<DeploymentSpec> =>
    JSON.parse((await node.muster(`inspect shop/${name} --json`)).out).spec;
  return { out, web: await specOf("web"), migrate: await specOf("migrate") };
}

test.each([
  ['restart: "no"', { tries: 1, completions: 1 }],
  ["", { tries: 3 }],
  ["restart: on-failure", { tries: 3 }],
  ['restart: "on-failure:4"', { tries: 5 }],
  ['restart: "on-failure:1000"', { tries: 100 }],
  ["deploy: { replicas: 3 }", { completions: 3, parallel: 3 }],
])("an awaited service with { %s } is a job", async (settings, job) => {
  const { web, migrate } = await declared(file(settings));
  expect(migrate).toMatchObject({ replicas: 1, job });
  expect([web.job, web.template.restart]).toEqual([undefined, "never"]);
  expect((await node.muster("plan -f -", file(settings))).code).toBe(0);
});

test.each([
  ["that another service awaits with service_started", file('restart: "no"', "service_started")],
  ["that runs on every machine", file('restart: "no", deploy: { mode: global }')],
])("a service %s is not a job", async (_what, text) => {
  const { migrate } = await declared(text);
  expect([migrate.job, migrate.template.restart]).toEqual([undefined, "never"]);
});

test.each([
  ["no health check", "", ""],
  ["an explicit timeout", "interval: 5s, timeout: 9s", "interval: 9s, timeout: 9s"],
  ["the default timeout", "interval: 5s", "interval: 5s, timeout: 5s"],
])(
  "a service that 0.1.0 declared with %s becomes a job only with its next change",
  async (_what, written, stored) => {
    const release = (number: number, check: string, condition?: string): string => {
      const healthcheck = check === "" ? "" : `, healthcheck: { test: [CMD, exit], ${check} }`;
      return file(`restart: "no", environment: { RELEASE: "${number}" }${healthcheck}`, condition);
    };
    // With this condition the service is an ordinary deployment, as it was in 0.1.0.
    const before = await declared(release(1, stored, "service_started"));
    expect(before.migrate.job).toBeUndefined();

    const after = await declared(release(1, written));
    expect(after.out).toContain("shop/migrate: unchanged");
    expect(after.migrate).toEqual(before.migrate);

    expect((await declared(release(2, ""))).migrate.job).toMatchObject({ tries: 1 });
    expect((await declared(release(2, ""))).out).toContain("shop/migrate: unchanged");
    expect(JSON.parse((await node.muster("runs shop/migrate --json")).out).runs).toMatchObject([
      { result: "ok" },
    ]);
  },
);
