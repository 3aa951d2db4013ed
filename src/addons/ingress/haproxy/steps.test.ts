import { expect, test } from "bun:test";
import { routeOf } from "../../../../test/integration/real-haproxy.ts";
import type { Json } from "../../../model/deployment/programs.ts";
import type { Route } from "../../../model/watch/route.ts";
import { listeningFault, listeningOf } from "../listening.ts";
import { settle } from "../../../model/ingress/owners.ts";
import { claimsOf, desiredStateOf, type DesiredState } from "../desired-state.ts";
import { valueOf } from "./files.ts";
import type { Worker } from "./master.ts";
import { withBackup } from "./servers.ts";
import { lingerMs, stepsFor } from "./steps.ts";

const listening = listeningOf({});
const guarded = { addresses: ["192.0.2.1"] };

function wantedFor(route: Route | undefined): DesiredState {
  const claims = route === undefined ? [] : claimsOf("shop/web", route, listening).claims;
  const owners = settle({ stored: new Map(), before: new Map(), claims, unheard: new Set(), nowMs: 0 });
  const routes = new Map(route === undefined ? [] : [["shop/web", route]]);
  return desiredStateOf({
    directory: "/d",
    listening,
    routes,
    claims,
    owners,
    thumbprint: undefined,
    pems: new Map(),
    fallbackPem: "",
  });
}
const web = (sites: Json, ready = [1], draining: number[] = []) =>
  wantedFor(routeOf(sites, 80, ready, draining));

/** Returns the state of a worker right after a reload. */
function workerOf({ backends, entries }: DesiredState, sessions = 1, retiredMs?: number): Worker {
  return {
    version: "2.6.12",
    backends: new Set(backends.map(({ name }) => name)),
    servers: backends.flatMap((one) =>
      one.servers.flatMap(withBackup).map(({ name }) => ({ backend: one.name, name, sessions, retiredMs })),
    ),
    entries: new Map([...entries].map(([key, entry]) => [key, valueOf(entry, ({ name }) => name)])),
  };
}

/** Returns the commands for the checked servers, without those for their backups. */
function commands(wanted: DesiredState, worker: Worker): readonly string[] {
  const { adding, retiring } = stepsFor(wanted, worker, () => true);
  return [...adding, ...retiring]
    .filter(({ text }) => !text.includes("_backup"))
    .map(({ text }) => text.replace(/\S+_(i-\d)_\w+/, "$1").replace(/ pool-max-conn .*/, ""));
}

test("a new replica is added before the old one is retired, and sessions are closed only after it has exited", () => {
  const one = web(["x.test"]);
  const retire = "set server i-1 state maint";
  const cut = "shutdown sessions server i-1";
  expect(commands(one, workerOf(one))).toEqual([]);
  expect(commands(web(["x.test"], [2], [1]), workerOf(one))).toEqual([
    "add server i-2 127.0.0.2:80",
    "enable health i-2",
    "enable server i-2",
    retire,
  ]);
  const lost = web(["x.test"], []);
  expect(commands(lost, workerOf(one))).toEqual([retire]);
  expect(commands(lost, workerOf(one, 1, 0))).toEqual([]);
  expect(commands(lost, workerOf(one, 1, lingerMs))).toEqual([cut]);
  expect(commands(lost, workerOf(one, 0, lingerMs))).toEqual(["del server i-1"]);
  expect(commands(wantedFor(undefined), workerOf(one))).toEqual([retire]);
  expect(commands(one, workerOf(one, 1, 0))).toEqual(["enable health i-1", "enable server i-1"]);
});

test("a replica's backup server has no check, and is added and retired with it", () => {
  const { adding, retiring } = stepsFor(web(["x.test"], [2], [1]), workerOf(web(["x.test"])), () => true);
  const backups = [...adding, ...retiring].map(({ text }) => text).filter((text) => text.includes("_backup"));
  expect(backups).toEqual([
    expect.stringMatching(/^add server \S+_i-2_\w+ 127.0.0.2:80 (?!.*check).* backup$/),
    expect.stringMatching(/^enable server \S+_i-2_/),
    expect.stringMatching(/^set server \S+_i-1_\w+ state maint$/),
  ]);
});

test("a changed address creates a new server", () => {
  const route = routeOf(["x.test"], 80, [1]);
  const six = wantedFor({
    ...route,
    replicas: route.replicas.map((one) => ({ ...one, families: ["ipv6"] })),
  });
  const steps = commands(six, workerOf(wantedFor(route)));
  expect([steps[0], steps.at(-1)]).toEqual(["add server i-1 [::1]:80", "set server i-1 state maint"]);
});

test("a protected path is closed until its backend exists", () => {
  const both = web(["x.test", { host: "x.test", path: "/admin", port: 81, ...guarded }]);
  const { entries, missing } = stepsFor(both, workerOf(web([])), () => true);
  expect([entries?.get("x.test/"), entries?.get("x.test/admin/")].map((to) => to?.split("+")[0])).toEqual([
    "spare-0",
    "closed",
  ]);
  expect(missing.map(({ key }) => key)).toEqual(["x.test/admin/"]);
});

test("a site whose new options are rejected keeps serving, unless they restrict access", () => {
  const worker = workerOf(web(["x.test"]));
  const entryOf = (options: object, isComing: boolean) =>
    stepsFor(web([{ host: "x.test", ...options }]), worker, () => isComing).entries?.get("x.test/") ??
    "as before";
  expect([entryOf({ timeout: "5s" }, false), entryOf(guarded, true), entryOf(guarded, false)]).toEqual([
    "as before",
    "as before",
    "closed",
  ]);
});

test("an extra hop is added only if a host uses TLS passthrough on port 443", () => {
  const hasHop = (site: Json) => web([site]).base.text.includes("frontend tls-443");
  const passed = { host: "x.test", protocol: "tls" };
  expect(["x.test", { ...passed, listen: 993 }, passed].map(hasHop)).toEqual([false, false, true]);
  expect(
    claimsOf("shop/web", routeOf([{ ...passed, listen: 993 }], 80, []), listening).invalid[0]?.fault,
  ).toContain("muster add ingress tls-ports=993");
  expect(listeningFault(listeningOf({ "tls-ports": "993, 80" }))).toContain("80 is used more than once");
});

test("the pool keyword matches the worker's HAProxy version", () => {
  const added = (version: string) =>
    stepsFor(web(["x.test"], [2]), { ...workerOf(web(["x.test"])), version }, () => true).adding[0]?.text;
  expect(added("2.8.15-a9aef56")).toContain(" sni var(txn.pool) ");
  expect(added("3.2.4-98813a1")).toContain(" pool-conn-name var(txn.pool) ");
});
