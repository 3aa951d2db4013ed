/** Tests which Compose services become jobs. */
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
