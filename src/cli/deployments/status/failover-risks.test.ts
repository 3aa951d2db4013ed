/** The predictions that depend on the nodes' reports. sim/scheduling/failover-prediction.test.ts checks their truth. */
import { expect, test } from "bun:test";
import { parseManifests } from "../../../applying/manifests.ts";
import { formatMachineLoss } from "../../../format/machine-loss.ts";
import { assert, defined } from "../../../model/assert.ts";
import { needsOfSpec, totalOf } from "../../../model/availability/fleet-load.ts";
import { machineLossOf } from "../../../model/availability/machine-loss.ts";
import type { FleetFacts, Subject } from "../../../model/availability/risk.ts";
import type { NodePlacement } from "../../../model/scheduling/node-placement.ts";
import { subtract } from "../../../model/scheduling/resources.ts";
import { holderNameOf } from "../../../model/storage/guest-volume.ts";
import { asGuest } from "../../../model/storage/guest.ts";
import { holderSpec } from "../../../model/storage/volume-holder.ts";
import type { DeploymentView } from "../../../model/views.ts";
import { database, nodeView } from "../../testing/fleet-views.ts";

const capacity = { cpuMillis: 4_000, memoryBytes: 1_000 * 2 ** 20 };
const survives = "shop survives the loss of any one machine\n";
const size = (mebibytes: number): string => `resources: { memory: ${mebibytes}Mi }`;

function planned(name: string, fields = ""): Subject {
  const text = `{ name: ${name}, image: ${name}, application: shop, ${fields} }`;
  const parsed = parseManifests([{ text }], "shop");
  assert(parsed.ok, JSON.stringify(parsed));
  return { spec: defined(parsed.value[0], "a spec").spec };
}

function on(node: string, name: string, fields = "", change: Partial<DeploymentView> = {}): Subject {
  const { spec } = planned(name, fields);
  const { copies: _copies, ...view } = database({ primary: node });
  return { spec, view: { ...view, name, spec, tolerates: 1, ...change } };
}

function fleetOf(subjects: readonly Subject[], others: Partial<NodePlacement> = {}, count = 3): FleetFacts {
  const byNode = Map.groupBy(subjects, ({ view }) => view?.replicas[0]?.nodeName);
  const placement = Array.from({ length: count }, (_, index): NodePlacement => {
    const { id, name } = nodeView(`n${index + 1}`);
    const replicas = (byNode.get(name) ?? []).map(({ spec }) => needsOfSpec(spec));
    const free = subtract(capacity, totalOf(replicas));
    return {
      node: id,
      free,
      freeSlots: 400,
      recovers: true,
      keepsStandbyImages: true,
      sharesImages: true,
      leaseMs: 10_000,
      replicas,
      nextRuns: [],
      pending: [],
      ...(index > 0 && others),
    };
  });
  const nodes = placement.map(({ node, free }) => nodeView(node, { capacity, free, protocol: 6 }));
  return { subjects: subjects.filter(({ spec }) => spec.namespace === "shop"), nodes, placement };
}

const textOf = (fleet: FleetFacts): string =>
  formatMachineLoss({ losses: machineLossOf(fleet), sourceOf: () => undefined });
const answer = (...fleet: Parameters<typeof fleetOf>): string => textOf(fleetOf(...fleet));
const spread = (length: number, fields: string, count = 3): readonly Subject[] =>
  Array.from({ length }, (_, index) => on(`n${(index % count) + 1}`, `s${index}`, fields));

test.each([size(210), "resources: { cpu: 0.9 }"])(
  "two machines hold eight services with %s, but not nine",
  (fields) => {
    expect(answer(spread(8, fields))).toBe(survives);
    expect(answer(spread(9, fields))).toContain(
      "without n1, s0, s3 and s6 may stop: the other machines may lack the capacity for all replicas together",
    );
    const plan = (length: number): string =>
      answer(Array.from({ length }, (_, at) => planned(`s${at}`, fields)));
    expect(plan(8)).toBe(survives);
    expect(plan(9)).toContain("may stop");
  },
);

test("a plan frees the reservations of the deployments that it shrinks or deletes", () => {
  const fleet = fleetOf(spread(9, size(210)));
  const subjects = fleet.subjects.slice(1);
  expect(textOf({ ...fleet, subjects, deleted: new Set(["shop/s0"]) })).toBe(survives);
  const shrunk = fleet.subjects.map(({ spec, view }) => ({ ...planned(spec.name, size(100)), view }));
  expect(textOf({ ...fleet, subjects: shrunk })).toBe(survives);
});

test("the replicas of other namespaces compete, also on a machine that sends no report", () => {
  const blog = (node: string, name: string, mebibytes: number): Subject =>
    on(node, name, `namespace: blog, ${size(mebibytes)}`);
  const fleet = fleetOf([
    on("n1", "web", size(400)),
    blog("n1", "a", 400),
    blog("n2", "b", 500),
    blog("n3", "c", 900),
  ]);
  expect(textOf(fleet)).toContain("without n1, web may stop");
  expect(textOf({ ...fleet, placement: [] })).toContain("without n1, web may stop");
});

test("a replica that waits for its plain volume takes no capacity elsewhere", () => {
  const full = [
    on("n2", "b", `namespace: blog, ${size(500)}`),
    on("n3", "c", `namespace: blog, ${size(900)}`),
  ];
  const db = on("n1", "db", `namespace: blog, mounts: [data:/data], ${size(400)}`);
  expect(answer([on("n1", "web", size(400)), db, ...full])).toBe(survives);
});

test("a service of high priority survives, and its possible victims are named", () => {
  const text = answer([
    on("n1", "api", `place: { priority: high }, ${size(600)}`),
    on("n2", "batch", size(600)),
    on("n3", "fixed", `place: { priority: high }, ${size(600)}`),
  ]);
  expect(text).toContain(
    "without n1 or n3, batch may stop: replicas of higher priority may need the capacity",
  );
  expect(text).not.toContain("api");
});

test("anti-affinity counts although only the other deployments declare it", () => {
  const apart = "namespace: blog, place: { on: [runs!=shop/web] }";
  expect(answer([on("n1", "web"), on("n2", "a", apart)])).toBe(survives);
  expect(answer([on("n1", "web"), on("n2", "a", apart), on("n3", "b", apart)])).toContain(
    "without n1, web stops: the replicas cannot share a machine with blog/a and blog/b",
  );
});

test.each<[Partial<NodePlacement>, string]>([
  [{ freeSlots: 0 }, "no other machine has enough free capacity"],
  [{ policy: { refuseImages: ["web"], refuseNamespaces: [], refuseAccess: [] } }, "the node policies"],
  [{ policy: { refuseImages: [], refuseNamespaces: ["shop"], refuseAccess: [] } }, "the node policies"],
])("a service stops if the other machines report %j", (report, reason) => {
  expect(answer([on("n1", "web")], report)).toContain(`without n1, web stops: ${reason}`);
});

test("in a fleet of two, a service stops with its only voter if the other machine never recovers it", () => {
  const web = on("n1", "web", "", { tolerates: 0, voters: [nodeView("n1").id] });
  expect(answer([web], {}, 2)).toBe(survives);
  expect(answer([web], { recovers: false }, 2)).toContain("automatic recovery is off on n2");
});

test("the wait for a lease is that of the replica's own machine", () => {
  const wait = (node: string): string =>
    answer([on(node, "db", "guarantee: exclusive")], { leaseMs: 30_000 });
  expect(wait("n1")).toContain("db waits about 13 s");
  expect(wait("n2")).toContain("db waits about 37 s");
});

test.each<[NonNullable<DeploymentView["imageCopies"]>, string]>([
  [{ state: "ready", nodes: ["n2"] }, survives],
  [{ state: "ready", nodes: ["n3"] }, survives],
  [
    { state: "copying", nodes: [] },
    "shop will survive the loss of any one machine once its images are copied\n",
  ],
  [
    { state: "missing", nodes: [], detail: "n2: disk full" },
    "no other machine has the images (n2: disk full)",
  ],
  [
    { state: "off", nodes: [] },
    "web may stop: a failover needs the registry, because the other machines have --standby-images off",
  ],
])("a service with the image copies %j gets its answer", (imageCopies, text) => {
  const full = on("n3", "full", `namespace: blog, ${size(900)}`);
  expect(answer([on("n1", "web", size(200), { imageCopies }), full])).toContain(text);
});

test("a scheduled job with pull: always needs the registry, whatever the copies", () => {
  const job = (pull: string) => planned("report", `pull: ${pull}, job: { schedule: "@daily" }`);
  expect(answer([job("missing")])).toBe(survives);
  expect(answer([job("always")])).toContain("needs the registry, because each run has pull: always");
});

test("a plan counts on a standby copy, unless the other machines keep none", () => {
  expect(answer([planned("web")])).toBe(survives);
  expect(answer([planned("web")], { keepsStandbyImages: false })).toContain("a failover needs the registry");
});

test("the copy on a full machine does not help a machine that shares no layers", () => {
  const web = on("n1", "web", size(200), { imageCopies: { state: "ready", nodes: ["n3"] } });
  const full = on("n3", "full", `namespace: blog, ${size(900)}`);
  expect(answer([web, full], { sharesImages: false })).toContain(
    "web may stop: a failover needs the registry",
  );
});

test("a job that has only one machine may lose its capacity to the replicas of another", () => {
  const fields = `job: { schedule: "* * * * *" }, place: { on: [node=n2] }, ${size(500)}`;
  const others = [on("n1", "a", `namespace: blog, ${size(600)}`)];
  for (const job of [planned("report", fields), on("n2", "report", fields, { replicas: [] })]) {
    const text = answer([job, ...others]);
    expect(text).toContain("without n2, report stops: no other machine matches node=n2");
    expect(text).toContain("without n1, report may stop: the other machines may lack the capacity");
  }
});

test("a planned service that fits only one machine may be preempted there", () => {
  const api = (node: string): Subject =>
    on(node, node, `namespace: blog, place: { priority: high }, ${size(600)}`);
  const text = answer([planned("web", size(600)), api("n1"), api("n2")]);
  expect(text).toContain("without n3, web stops: no other machine has enough free capacity");
  expect(text).toContain("without n1 or n2, web may stop: replicas of higher priority may need the capacity");
});

test("a plan counts on no standby copy on a machine that another new replica may close", () => {
  const web = planned("web", 'place: { on: ["runs!=shop/api"] }');
  const fleet = fleetOf([web, planned("api")]);
  expect(textOf(fleet)).toBe(survives);
  const placement = (fleet.placement ?? []).map((one, at) => ({ ...one, keepsStandbyImages: at > 0 }));
  expect(textOf({ ...fleet, placement })).toContain("web and api may stop: a failover needs the registry");
});

test("a planned volume gets no second copy on a machine that another of its users avoids", () => {
  const { spec } = planned("web", "mounts: [{ volume: uploads, target: /uploads, shared: true }]");
  const web = { spec: { ...spec, template: asGuest(spec.template, ({ volume }) => holderNameOf(volume)) } };
  // The volume has the constraints of all its users.
  const volume = { spec: holderSpec("uploads", { namespace: "shop", place: { on: ["runs!=blog/a"] } }) };
  const fleet = fleetOf([web, volume, ...["n2", "n3"].map((node) => on(node, "a", "namespace: blog"))]);
  expect(textOf(fleet)).toContain("web stops: the replicas cannot share a machine with blog/a");
});

test("the next run of a planned job may preempt a service, once a loss has taken the job's room", () => {
  const others = [
    on("n2", "web", size(600)),
    on("n3", "db", `namespace: blog, mounts: [data:/data], ${size(800)}`),
  ];
  const report = (fields: string): Subject =>
    planned("report", `job: { schedule: "* * * * *" }, ${fields}, ${size(500)}`);
  const preempted = "without n1, web may stop: replicas of higher priority may need the capacity";
  expect(answer([report("place: { priority: high }"), ...others])).toContain(preempted);
  for (const fields of ["place: { priority: normal }", "place: { priority: high }, replicas: 0"])
    expect(answer([report(fields), ...others])).not.toContain(preempted);
});
