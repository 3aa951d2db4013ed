/** The texts for single states. sim/storage/machine-loss.test.ts compares predictions with real failures. */
import { expect, test } from "bun:test";
import { parseManifests } from "../../../applying/manifests.ts";
import { formatMachineLoss } from "../../../format/machine-loss.ts";
import { machineLossOf } from "../../../model/availability/machine-loss.ts";
import type { FleetFacts, Subject } from "../../../model/availability/risk.ts";
import { assert, defined } from "../../../model/assert.ts";
import { holderNameOf } from "../../../model/storage/guest-volume.ts";
import { asGuest } from "../../../model/storage/guest.ts";
import { holderSpec } from "../../../model/storage/volume-holder.ts";
import { database, nodeView } from "../../testing/fleet-views.ts";

const nodes = ["n1", "n2", "n3"].map((name) => nodeView(name, { protocol: 6 }));

const healthy = (copies?: Parameters<typeof database>[0]) => ({ ...database(copies), tolerates: 1 });

/** Returns a deployment that runs on n1. */
function running(name: string, fields = "", view = healthy()): Subject {
  const parsed = parseManifests(
    [{ text: `{ name: ${name}, image: web, application: shop, ${fields} }` }],
    "shop",
  );
  assert(parsed.ok, JSON.stringify(parsed));
  const { spec } = defined(parsed.value[0], "a spec");
  return { spec, view: { ...view, spec, homes: view.replicas } };
}

function answer(subjects: readonly Subject[], facts: Partial<FleetFacts> = {}): string {
  const losses = machineLossOf({ subjects, nodes, ...facts }).filter(({ spec }) => spec.namespace === "shop");
  return formatMachineLoss({ losses, sourceOf: () => ({ format: "manifest" }) });
}

const shared = (volume: string) => `{ volume: ${volume}, target: /${volume}, shared: true }`;
const replicated = "copies: 2, mounts: [data:/data]";
const survives = "shop survives the loss of any one machine\n";

test.each([
  ["mounts: [/etc/localtime:/etc/localtime:ro]", survives],
  ["mounts: [/srv/app:/app]", "without n1, web stops: only that machine has the files in /srv/app"],
  ["mounts: [/srv/app:/app:ro]", "without n1, web may stop: Muster does not copy /srv/app"],
  ["mounts: [/srv/app:/app, data:/data], place: { everywhere: true }", survives],
  ["ports: [{ container: 80, published: 80, direct: true }]", "remove `direct` in `ports` from web"],
  ["resources: { memory: 1Gi }", "without n1, web stops: no other machine has enough free capacity"],
  [`mounts: [${shared("a")}]`, "add `copies: 2` to web, and remove `shared` from its mounts"],
  [`replicas: 2, mounts: [${shared("a")}, data:/data]`, "keep the data on a network volume"],
  ["devices: [/dev/ttyUSB0]", "without n1, web may stop: the other machines may lack /dev/ttyUSB0"],
  ["mounts: [/dev/dri:/dev/dri]", "without n1, web may stop: the other machines may lack /dev/dri"],
  [replicated, "add `failover: fast` to web"],
  [`${replicated}, failover: fast`, survives],
])("a service with %s gets its answer", (fields, text) => {
  expect(answer([running("web", fields)])).toContain(text);
});

test("stopped services and jobs without a schedule are not mentioned", () => {
  expect(
    answer([running("db", "replicas: 0, mounts: [a:/a]"), running("init", "job: {}, mounts: [a:/a]")]),
  ).toBe("");
});

test("an application with a service that is down is not said to survive", () => {
  expect(answer([running("db"), running("web", "", { ...healthy(), running: 0 })])).toBe("");
});

test("an application is told apart from its namespace, if both have an answer", () => {
  const db = running("db", "mounts: [data:/data]");
  const { application: _application, ...spec } = db.spec;
  expect(answer([{ ...db, spec }, running("web")])).toMatch(
    /^if the namespace shop .*\nthe application shop survives /s,
  );
});

test("a fleet of one gets one line", () => {
  expect(answer([running("db", replicated), running("web")], { nodes: nodes.slice(0, 1) })).toBe(
    "shop stops if the fleet's only machine is lost\n",
  );
});

test("one current copy is a risk for every service that depends on it, also indirectly", () => {
  const db = running("db", replicated, healthy({ state: "syncing" }));
  expect(
    answer([db, running("api", "after: { db: ready }"), running("web", "after: { api: ready }")]),
  ).toContain("without n1, db stops (needed by api and web): the volume data has no second current copy");
});

test("with a dead voter, the other voters cannot be lost", () => {
  const db = running("db", replicated, { ...database(), tolerates: 0 });
  expect(answer([db], { nodes: nodes.with(2, nodeView("n3", { status: "dead" })) })).toContain(
    "without n1 or n2, db stops: the other machines would have no quorum\n    start n3",
  );
});

test("the user of two volumes with different secondaries stops with their primary", () => {
  const { spec, view } = running("web", `mounts: [${shared("a")}, ${shared("b")}]`);
  const web = {
    view,
    spec: { ...spec, template: asGuest(spec.template, ({ volume }) => holderNameOf(volume)) },
  };
  const holder = (volume: string, second: string) => ({
    spec: holderSpec(volume, { namespace: "shop" }),
    view: healthy({ second }),
  });
  expect(answer([web, holder("a", "n2"), holder("b", "n2")])).toContain("survives");
  expect(answer([web, holder("a", "n2"), holder("b", "n3")])).toContain(
    "without n1, web stops: the volumes a and b have their copies on different machines",
  );
});

test("a service with host names depends on the ingress and its address", () => {
  const web = running("web", "hosts: [shop.example.com], ports: [80]");
  const ingress = (place: string) => running("entrance", `namespace: muster, place: { ${place} }`);
  expect(answer([web, ingress("on: [node=n1]")])).toContain(
    "without n1, muster/entrance stops (needed by web)",
  );
  expect(answer([web, ingress("everywhere: true")])).toContain("muster add floating-ip");
});

test("a protected service depends on its verifier, and on the services that the verifier needs", () => {
  const web = running(
    "web",
    "hosts: [{ host: shop.example.com, port: 80, auth: { service: sso, port: 80 } }]",
  );
  const pinned = "place: { on: [node=n1] }";
  expect(answer([web, running("sso", pinned)])).toContain("without n1, sso stops (needed by web)");
  expect(answer([web, running("sso", "after: { sessions: ready }"), running("sessions", pinned)])).toMatch(
    /without n1, sessions stops \(needed by (web and sso|sso and web)\)/,
  );
});

test("a port on the address of one machine is a risk, unless the address floats", () => {
  const web = running("web", 'ports: ["192.0.2.7:80:80"]');
  const node = {
    node: nodeView("n2").id,
    nodeName: "n2",
    encryption: "none",
    mtuBytes: 0,
    problems: [],
    repairs: [],
    heldPorts: [],
  };
  const network = { nodes: [{ ...node, addresses: ["192.0.2.7"] }], unreachable: [] };
  expect(answer([web], { network })).toContain("without n2, web may lose an address");
  const { spec } = running("address");
  const floating = {
    spec: { ...spec, template: { ...spec.template, floatingIp: { address: "192.0.2.7" } } },
  };
  expect(answer([web, floating], { network })).toBe(survives);
});
