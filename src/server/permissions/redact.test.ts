/**
 * Passes messages from the code that produces them through the redaction. An agent of an older release applies its own
 * patterns to this release's messages, so a failure here must be fixed in the producer, not in the patterns.
 */
import { expect, test } from "bun:test";
import { Harness } from "../../core/supervisor/testing/harness.ts";
import {
  containerOf,
  probeOf,
  replicaOf,
  simulatedTerms,
} from "../../core/supervisor/testing/simulated-terms.ts";
import type { StepName } from "../../core/supervisor/protocol.ts";
import type { PromiseRow, PromiseTableSummary } from "../../core/placement/promise-table.ts";
import { explain } from "../../core/placement/explain.ts";
import { quote } from "../../core/placement/quote.ts";
import { takenPortsProblem } from "../../model/network/port-claims.ts";
import type { PlacementRequest } from "../../model/scheduling/offers.ts";
import type { Caller } from "../../model/permissions/caller.ts";
import { InstanceProbes, type InstanceProbesPorts } from "../../node/promises/instances/probes.ts";
import { Reservations } from "../../node/promises/admission/reservations.ts";
import type { Clock } from "../../ports/clock.ts";
import { redacted } from "./redact.ts";
import { otherDeployment } from "../../model/permissions/redaction.ts";

const viewer: Caller = { name: "vera", role: "viewer", namespaces: ["shop"] };
const shown = (text: string | undefined) => redacted(viewer, text, "shop");

/** A clock whose timers never fire. */
const clock = { now: () => 0, at: () => () => undefined } as unknown as Clock;

const resources = { cpuMillis: 600, memoryBytes: 0 };
const http = { container: 80, published: 8080, protocol: "tcp" } as const;
const foreign: PromiseRow = {
  promise: "p",
  deployment: "other",
  holder: "bank/vault",
  epoch: 1,
  resources,
  ports: [],
};

function schedulingReason(
  line: Partial<PromiseRow>,
  need: Partial<PlacementRequest>,
  more: Partial<PromiseTableSummary> = {},
): string {
  const promiseTable: PromiseTableSummary = {
    node: "a",
    attributes: { name: "a" },
    capacity: { cpuMillis: 1_000, memoryBytes: 0 },
    lines: [{ ...foreign, ...line }],
    takenPorts: [],
    hasDisk: true,
    sharesPorts: false,
    unable: new Map(),
    isStopping: false,
    released: new Set(),
    ...more,
  };
  const request = {
    deployment: "d",
    name: "shop/web",
    count: 1,
    resources: { cpuMillis: 0, memoryBytes: 0 },
    ports: [],
    images: [],
    ...need,
  };
  const response = quote(promiseTable, request, true);
  if (response.kind === "offer") throw new Error("the node made an offer");
  return explain([response.refusal], request).lines.join("; ");
}

test.each([
  [`is taken by ${otherDeployment}`, () => schedulingReason({ ports: [http] }, { ports: [http] })],
  [
    `${otherDeployment}, which is to be apart`,
    () => schedulingReason({ place: { on: ["runs!=shop/web"] } }, {}),
  ],
  [
    `${otherDeployment} has ports of the machine`,
    () => schedulingReason({ deployment: "d", holdsPorts: true }, { holdsPorts: true }),
  ],
  [
    `made room for ${otherDeployment}`,
    () => schedulingReason({}, { resources }, { preemptedFor: new Map([["d", "bank/vault"]]) }),
  ],
  [
    `is taken by ${otherDeployment}`,
    () =>
      takenPortsProblem({ namespace: "shop", name: "web" }, [{ port: "80/tcp", holder: "bank/vault" }])
        ?.message,
  ],
])("a refusal hides another namespace's deployment: %s", (expected, produce) => {
  expect(produce()).toContain("bank/vault");
  expect(shown(produce())).toContain(expected);
  expect(shown(produce())).not.toContain("vault");
});

test("the cause of a preemption hides another namespace's deployment", () => {
  const reasons: string[] = [];
  const record = (_promises: unknown, reason: string): void => void reasons.push(reason);
  const rooms = new Reservations({ clock, withdraw: record, giveBack: record, changed: () => undefined });
  rooms.keep({ ...simulatedTerms(1, 0, "always"), namespace: "bank", name: "vault" }, [foreign]);
  expect(reasons.map(shown)).toEqual([`made room for ${otherDeployment}, which is more important`]);
});

test.each<[StepName, readonly StepName[]]>([
  ["create", ["ensure-image", "attach"]],
  ["start", ["ensure-image", "attach", "create"]],
])("a failure to %s a container hides the runtime's error", (step, earlier) => {
  const harness = new Harness(replicaOf([containerOf("app")]));
  const target = (name: StepName) => ({
    promise: "g/1",
    step: name,
    ...(name === "attach" ? {} : { container: "app" }),
  });
  for (const name of earlier)
    harness.feed({ kind: "step-done", ...target(name), networkNamespace: "/netns/1" });
  const error = { code: "failed", message: "bad argument hunter2", permanent: true, owner: "spec" } as const;
  harness.feed({ kind: "step-failed", ...target(step), error });
  expect(shown(harness.report.message)).toBe(`cannot ${step} the container: muster-withheld`);
});

test.each([
  [
    "exited with 3: muster-withheld",
    async () => ({
      output: [{ data: Buffer.from("hunter2") }],
      exitCode: Promise.resolve(3),
      kill: () => undefined,
    }),
  ],
  ["muster-withheld", () => Promise.reject(new Error("cannot run hunter2"))],
])("a failed probe hides what it quotes: %s", async (expected, exec) => {
  const probes = new InstanceProbes({ clock, runtime: { exec } } as unknown as InstanceProbesPorts);
  const harness = new Harness(
    replicaOf([containerOf("app", { probes: { readiness: probeOf({ failureThreshold: 1 }) } })]),
  ).settle();
  const containerId = harness.observed("app", "running").id;
  const response = await probes.probe(
    { kind: "exec", command: ["check"] },
    { containerId, endpointId: "e", timeoutMs: 1 },
  );
  harness.feed({
    kind: "probed",
    promise: "g/1",
    container: "app",
    containerId,
    purpose: "readiness",
    ...response,
  });
  expect(harness.report.message).toContain("hunter2");
  expect(shown(harness.report.message)).toBe(`readiness probe failed: ${expected}`);
});
