import { expect, test } from "bun:test";
import { applyCommand } from "../core/cohort/log/apply.ts";
import type { UserChange } from "../core/cohort/log/commands.ts";
import { World } from "../core/cohort/testing/simulated-fleet.ts";
import { specOf } from "../core/cohort/testing/simulated-node.ts";
import { defined } from "../model/assert.ts";
import { machineProblem } from "../model/permissions/confinement.ts";
import { machineAccesses } from "../model/permissions/machine-access.ts";
import { sleepDefaults } from "../model/deployment/sleep.ts";
import { deploymentName, type DeploymentSpec } from "../model/deployment/spec.ts";
import { formatRefusal } from "./refusal.ts";

const spec = specOf(1, 1, true);
const world = new World(1, 3, spec);
world.hasFaults = false;
world.run(world.now + 60_000);
const state = defined(world.leader?.machine?.state, "the leader's state");
const declare = { kind: "declare", spec, templateHash: "web:1", createOnly: false } as const;

test.each<[string, UserChange, Partial<DeploymentSpec>]>([
  ["NAME already exists; use apply", { ...declare, createOnly: true }, {}],
  ["-1 is not a valid replica count; use a whole number", { kind: "scale", replicas: -1 }, {}],
  ["NAME is not a job, so it has no runs; add the field job", { kind: "end-run" }, {}],
  ["lists the available versions", { kind: "undo", to: 9 }, {}],
  [
    "cannot be set; select the machines with the field place",
    { kind: "scale", replicas: 2 },
    { place: { everywhere: true } },
  ],
  [
    "NAME is autoscaled by its field scale: up to 3 replicas at 50%",
    { kind: "scale", replicas: 2 },
    { scale: { min: 1, max: 3, cpuPercent: 50 }, sleep: sleepDefaults },
  ],
  [
    "NAME is autoscaled by its field scale: 11 to 30 replicas at 50%",
    { kind: "scale", replicas: 2 },
    { scale: { min: 11, max: 30, cpuPercent: 50 } },
  ],
  [
    "from available to exclusive; stop it first (muster",
    { ...declare, spec: { ...spec, guarantee: "exclusive" } },
    {},
  ],
])("a refusal that a cohort stores is reworded: %s", (expected, change, current) => {
  const command = { ...change, requestId: "r", atMs: 0, actor: "n1", proposal: 1 };
  const applied = applyCommand({ ...state, spec: { ...spec, ...current } }, command, state.index + 1);
  const response = applied.state.requests.get("r");
  if (response?.ok !== false) throw new Error("the request was not refused");
  const { code, message, next } = formatRefusal(response.error);
  expect(code).toBe(response.error.code);
  expect(`${message}; ${next}`).toContain(expected.replace("NAME", deploymentName(spec)));
});

test.each([...machineAccesses])("the refusal for the host access %s is reworded", (access) => {
  const problem = defined(machineProblem("vera is an editor; shop/vpn", [access]), "a refusal");
  expect(formatRefusal(problem).message).toMatch(
    /^vera is an editor; shop\/vpn has (host access \(a |API access)/,
  );
});

test("any other problem is unchanged", () => {
  const problem = { code: "conflict", message: "the port is in use", next: "use {another} $& port" } as const;
  expect(formatRefusal(problem)).toEqual(problem);
});
