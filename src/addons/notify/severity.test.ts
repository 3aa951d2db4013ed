import { expect, test } from "bun:test";
import { crashing, hosts, nodeView, ready, watched } from "../../../test/watched-views.ts";
import { defined } from "../../model/assert.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import type { JobView } from "../../model/jobs/job.ts";
import type { NodeView } from "../../model/views.ts";
import type { WatchedDeployment } from "../../model/watch/stream.ts";
import { FleetState } from "./fleet-state.ts";
import type { Message } from "./message.ts";
import { Notifier, type Ledger } from "./notifier.ts";
import { postOf, services } from "./services.ts";

/** Returns a function that applies changes, and returns the messages of the next `seconds`. */
function listen(told: Ledger["told"] = {}, namespaces = ["shop"]) {
  const state = new FleetState(namespaces);
  const notifier = new Notifier({ sinceMs: 0, told }, { gatherMs: 2_000, patienceMs: 10_000 });
  let nowMs = 0;
  return (seconds: number, ...changes: readonly (WatchedDeployment | NodeView)[]): readonly Message[] => {
    for (const is of changes)
      state.apply(
        "outline" in is
          ? { deployment: deploymentName(is), version: "", is }
          : { node: is.name, version: "", is },
      );
    return Array.from({ length: seconds }).flatMap(() => notifier.step(state, (nowMs += 1_000)) ?? []);
  };
}

const atRisk = watched("db", [ready, crashing]);
const down = watched("db", [crashing, crashing]);
const web = watched("web", [ready], { ...hosts, after: { "shop/db": "ready" } });

test("a change from at risk to down is reported despite flap damping, unless it is brief", () => {
  const after = listen({ "shop/db": { marks: ["attention"], atMs: 0, times: 9 } });
  expect([...after(20, atRisk), ...after(5, down), ...after(20, atRisk)]).toEqual([]);
  expect(after(15, down)).toMatchObject([{ severity: "down", summary: "shop is down" }]);
  expect(after(60)).toEqual([]);
});

test("a missing dependency is reported and resolved, unless its namespace is not watched", () => {
  const client = watched("web", [ready], { after: { "data/db": "ready" } });
  expect(listen()(15, client)).toEqual([]);
  const after = listen({}, ["shop", "data"]);
  expect(JSON.stringify(after(15, client))).toContain("shop/web needs data/db, which does not exist");
  expect(after(60, watched("db", [ready], { namespace: "data" }))).toMatchObject([
    { items: [{ state: "well" }] },
  ]);
});

test("a change from down to at risk is no recovery, and the next outage is reported", () => {
  const after = listen();
  expect(after(15, down)).toMatchObject([{ severity: "down" }]);
  expect(after(15, atRisk)).toMatchObject([
    { summary: "shop is serving, at risk", items: [{ state: "unwell" }] },
  ]);
  expect(after(15, down)).toMatchObject([{ severity: "down" }]);
  expect(after(60, watched("db", []))).toMatchObject([{ title: "shop/db was stopped" }]);
});

test("problems with one cause are one message, and a client does not recover before its database", () => {
  const after = listen();
  after(8, down);
  const cause = { kind: "deployment", name: "shop/db" };
  expect(after(30, { ...web, replicas: [crashing], running: 0 })).toMatchObject([
    {
      items: [
        { name: "shop/db", cause },
        { name: "shop/web", cause },
      ],
    },
  ]);
  expect(after(60, web)).toEqual([]);
  expect(after(30, watched("db", [ready]))).toMatchObject([{ severity: "ok", summary: "shop is serving" }]);
});

test("every service gets the severity, also if the cause is in a namespace that is not reported", () => {
  const messages = listen()(
    15,
    web,
    watched("db", [ready]),
    watched("entrance", [crashing], { namespace: "muster" }),
  );
  const bodyOf = (service: (typeof services)[number]): string =>
    postOf({ service, url: "https://example.org/topic" }, defined(messages[0], "a message"), 0).body;
  for (const service of services)
    expect(bodyOf(service)).toContain("shop is down\\n[down] shop/web needs the ingress");
  expect(JSON.parse(bodyOf("json"))).toMatchObject({
    severity: "down",
    items: [{ severity: "down", serving: "no" }],
  });
  expect(JSON.parse(bodyOf("ntfy"))).toMatchObject({ priority: 5 });
});

test("a machine's warning is reported once, and the machine's death does not resolve it", () => {
  const after = listen();
  const titles = (change: Partial<NodeView>) => after(60, nodeView("n1", change)).map(({ title }) => title);
  expect(titles({ warnings: [{ kind: "space" }] })).toEqual(["the disk of n1 is nearly full"]);
  expect(titles({ status: "dead" })).toEqual(["n1 died"]);
  expect(titles({ warnings: [{ kind: "space" }] })).toEqual(["n1 is back"]);
  expect(titles({})).toEqual(["the disks of n1 have room again"]);
});

test("a wrong clock is reported apart from saturation, and so is its correction", () => {
  const after = listen();
  const titles = (change: Partial<NodeView>) => after(60, nodeView("n1", change)).map(({ title }) => title);
  expect(titles({ warnings: [{ kind: "clock", subject: "5m ahead" }] })).toEqual([
    "the clock of n1 is 5m ahead of the other machines",
  ]);
  expect(titles({})).toEqual(["the clock of n1 no longer has a warning"]);
});

test("packet loss is reported apart from saturation, and so is its end", () => {
  const after = listen();
  const titles = (change: Partial<NodeView>) => after(60, nodeView("n1", change)).map(({ title }) => title);
  expect(titles({ warnings: [{ kind: "packet-loss" }] })).toEqual([
    "n1 loses packets on its links to the other machines",
  ]);
  expect(titles({})).toEqual(["n1 no longer reports packet loss"]);
});

test("the retry of a failed job is no recovery until it succeeds", () => {
  const after = listen();
  const job = (state: object) => watched("copy", [], { job: state as JobView });
  const last = { number: 1, result: "failed" };
  expect(after(15, job({ last }))).toMatchObject([{ title: "[needs attention] shop/copy: run 1 failed" }]);
  expect(after(60, job({ last, working: { number: 2 } }))).toEqual([]);
  expect(after(15, job({ last: { number: 2, result: "ok" } }))).toMatchObject([{ severity: "ok" }]);
});
