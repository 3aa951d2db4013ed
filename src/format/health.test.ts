import { expect, test } from "bun:test";
import { crashing, hosts, lost, nodeView, outline, ready, watched } from "../../test/watched-views.ts";
import { deploymentName } from "../model/deployment/spec.ts";
import type { DeploymentProblem } from "../model/problems/deployment-problem.ts";
import { problemsOfWatched } from "../model/problems/diagnosis.ts";
import { groupByApplication, groupByCause } from "../model/problems/health-groups.ts";
import { rateDeployments, type HealthInput } from "../model/problems/health.ts";
import type { WatchedDeployment } from "../model/watch/stream.ts";
import { formatAffected, formatApplicationHealth, formatCause, formatFleetHealth } from "./health.ts";

const nodes = [nodeView("n1"), nodeView("n2"), nodeView("n3", { status: "dead" })];

function input(view: WatchedDeployment, ...more: readonly DeploymentProblem[]): HealthInput {
  return {
    name: deploymentName(view),
    view,
    problems: [...more, ...problemsOfWatched(view, "steward", { nowMs: 0 })],
  };
}

type Given = readonly (WatchedDeployment | HealthInput)[];
const rate = (all: Given) => [
  ...rateDeployments(
    all.map((one) => ("problems" in one ? one : input(one))),
    nodes,
  ).values(),
];

const attention = { needs: "attention", helps: [] } as const;
const noLeader = { kind: "no-steward", ...attention } as const;
const onN1 = { replica: 0, nodeName: "n1", ...attention };
const web = watched("web", [ready], { ...hosts, after: { "shop/db": "ready", "shop/migrate": "ended" } });
const db = watched("db", [ready]);
const published = { ports: [{ container: 80, published: 80, protocol: "tcp" }] } as const;
const taken = (nodeName: string) =>
  ({ kind: "port-taken", nodeName, port: 80, protocol: "tcp", holder: "nginx", ...attention }) as const;
const ended = { ...ready, ready: false, phase: "completed" };
const failed = { kind: "failed", restarts: 0, ...onN1 } as const;
const rolledBack = {
  kind: "version-failed",
  version: 2,
  templateHash: "x",
  cause: "",
  isTakenBack: true,
  ...attention,
} as const;
const fullDisk = {
  kind: "volume-nearly-full",
  volume: "data",
  resource: "space",
  isNodeDisk: true,
  ...onN1,
} as const;

test.each<[string, string, Given]>([
  [
    "a finished migration and a stopped worker",
    "serving",
    [web, db, watched("migrate", [ended]), watched("worker", [])],
  ],
  ["a sleeping replica", "serving", [watched("web", [{ ...ready, sleep: "asleep" }])]],
  ["one of two replicas lost", "serving, at risk: machine n3 is down", [watched("web", [ready, lost])]],
  ["a lost database", "down: machine n3 is down", [web, watched("db", [lost])]],
  [
    "a failed database that is not restarted",
    "down: db has no ready replica",
    [web, input(watched("db", [ended]), failed)],
  ],
  [
    "some requests failing",
    "serving, at risk: web has failing requests",
    [{ ...web, failingPercent: 40 }, db],
  ],
  ["half of the requests failing", "down: web has failing requests", [{ ...web, failingPercent: 50 }, db]],
  [
    "requests that fail for a lost database",
    "down: machine n3 is down",
    [{ ...web, failingPercent: 100 }, watched("db", [lost])],
  ],
  [
    "requests that fail without a ready replica",
    "down: web has no ready replica",
    [input({ ...watched("web", [ended], hosts), failingPercent: 100 }, failed)],
  ],
  ["a stopped database", "down: db is stopped", [web, watched("db", [])]],
  ["a deleted database", "down: db does not exist", [web]],
  [
    "a deleted database and a crashing client",
    "down: db does not exist",
    [{ ...web, replicas: [crashing], running: 0 }],
  ],
  [
    "a deleted database and a stopped client",
    "idle",
    [watched("web", [], { after: { "shop/db": "ready" } })],
  ],
  ["requests that fail for a deleted database", "down: db does not exist", [{ ...web, failingPercent: 100 }]],
  ["an expired migration", "serving", [web, db]],
  ["a database in an unlisted namespace", "serving", [{ ...web, after: { "data/db": "ready" } }]],
  [
    "a database that is about to be created",
    "not serving yet",
    [{ ...web, replicas: [], running: 0, awaits: { "shop/db": "ready" } }],
  ],
  [
    "a starting database",
    "not serving yet",
    [web, watched("db", [{ ...ready, ready: false, phase: "starting" }])],
  ],
  ["only its database running", "down: web keeps restarting", [watched("web", [crashing], hosts), db]],
  [
    "a crash loop between two crashes",
    "down: web keeps restarting",
    [
      input(watched("web", [{ ...ready, restarts: 4 }]), {
        kind: "restarted",
        restarts: 4,
        agoMs: 50,
        ...onN1,
      }),
    ],
  ],
  [
    "a crashing worker",
    "partly down (not serving: worker): worker keeps restarting",
    [web, db, watched("worker", [crashing])],
  ],
  [
    "a crashing ingress",
    "down: the ingress is not serving",
    [web, db, watched("entrance", [crashing], { namespace: "muster" })],
  ],
  [
    "a lost shared volume",
    "down: machine n3 is down",
    [
      { ...web, outline: { ...outline, heldVolumes: ["up"] } },
      db,
      watched("volume--up", [lost], { outline: { ...outline, isHolder: true } }),
    ],
  ],
  [
    "a failed migration",
    "serving, at risk: migrate has failed",
    [web, db, input(watched("migrate", [ended]), failed)],
  ],
  [
    "a migration that is retried",
    "serving, at risk: migrate has a problem: keeps restarting (replica 0 on n1)",
    [web, db, watched("migrate", [crashing])],
  ],
  [
    "a server that has exited",
    "down: web has no ready replica",
    [input(watched("web", [ended], hosts), failed)],
  ],
  ["a rolled-back update", "serving, at risk: web has a failed update", [input(web, rolledBack), db]],
  ["a database without a leader", "in an unknown state: machine n3 is down", [web, input(db, noLeader)]],
  [
    "no leader, and its last replica on a dead node",
    "down: machine n3 is down",
    [web, input(watched("db", [{ ...ready, node: lost.node }]), noLeader)],
  ],
  [
    "a cohort that does not respond",
    "in an unknown state: web has no leader",
    [db, { name: "shop/web", view: undefined, problems: [{ kind: "no-member", ...attention }] }],
  ],
  [
    "its port taken on one node",
    "serving, at risk: web has a problem: port 80/tcp on n1 is in use by nginx",
    [input(watched("web", [ready], published), taken("n1"))],
  ],
  [
    "its port taken on every node",
    "down: web is unreachable",
    [input(watched("web", [ready], published), taken("n1"), taken("n2"))],
  ],
  [
    "two volumes on a full disk",
    "serving, at risk: the disk of n1 is nearly full",
    [input(web, fullDisk), input(db, fullDisk)],
  ],
  ["services that need each other", "serving", [web, { ...db, after: { "shop/web": "running" } }]],
])("an application with %s is %s", (_, text, given) => {
  const own = groupByApplication(rate(given)).filter(({ namespace }) => namespace === "shop");
  expect(own.map(formatApplicationHealth)).toEqual([`shop is ${text}`]);
});

test("a minority does not report an unlisted dependency as missing", () => {
  const minority = [nodeView("n1"), nodeView("n2", { status: "dead" }), nodeView("n3", { status: "dead" })];
  expect(rateDeployments([input(web)], minority).get("shop/web")?.health.severity).toBe("ok");
});

test("the problems of a dead machine form one group, without a migration that failed earlier", () => {
  const rated = rate([
    input(watched("migrate", [ended], { after: { "shop/db": "ready" } }), failed),
    watched("blog", [ready, lost], { application: "blog" }),
    web,
    watched("db", [lost]),
  ]);
  expect(groupByCause(rated).map((group) => [formatCause(group), ...formatAffected(group)])).toEqual([
    ["machine n3 is down", "down: shop/db, shop/web", "serving, at risk: shop/blog"],
    ["shop/migrate has failed", "needs attention: shop/migrate"],
  ]);
  expect(formatFleetHealth(groupByApplication(rated))).toBe("shop is down; shop/blog is serving, at risk");
});
