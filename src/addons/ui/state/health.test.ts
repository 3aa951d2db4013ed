/** Tests of the headline, the groups and the machine warnings that both dashboards show. */
import { expect, test } from "bun:test";
import { crashing, nodeView, ready, watched } from "../../../../test/watched-views.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import type { NodeView } from "../../../model/views.ts";
import type { WatchedDeployment } from "../../../model/watch/stream.ts";
import { DashboardState } from "./dashboard-state.ts";
import { formatGroupName, groupsOf } from "./groups.ts";
import { mergedWarningsOf, viewModelOf } from "./view-model.ts";

function viewOf(deployments: readonly WatchedDeployment[], nodes: readonly NodeView[] = [nodeView("n1")]) {
  const state = new DashboardState();
  for (const is of nodes) state.apply({ node: is.name, version: "1", is });
  for (const is of deployments) state.apply({ deployment: deploymentName(is), version: "1", is });
  state.apply({ synced: true, unsure: [] });
  return viewModelOf(state, 0);
}

function loose(name: string, replica: typeof ready, labels = {}): WatchedDeployment {
  const { application: _application, ...rest } = watched(name, [replica], { labels });
  return rest;
}

const backup = (replica: typeof ready) => loose("backup", replica, { "muster.program": "backup" });
const [up, down] = [watched("web", [ready]), watched("web", [crashing])];
const blog = watched("site", [ready], { application: "blog" });
const former = [{ version: 1, declaredMs: 0, templateHash: "old", images: "web", outcome: "ran" }];
const rollout = { version: 2, declaredMs: 0, status: "under-way", former };

test.each<[string, string, readonly WatchedDeployment[]]>([
  ["a healthy add-on", "shop is serving.", [up, backup(ready)]],
  ["a healthy add-on beside an outage", "shop is down.", [down, backup(ready)]],
  ["an add-on that is down", "The backup add-on in shop is down.", [up, backup(crashing)]],
  ["only an add-on", "", [backup(ready)]],
  ["a healthy application beside an outage", "shop is down.", [down, blog]],
  [
    "a crashing deployment outside the application",
    "The rest of the namespace shop is down.",
    [up, loose("x", crashing)],
  ],
  ["a version that is rolling out", "shop is down during an update.", [{ ...down, rollout }]],
  [
    "an outage beside an update",
    "shop is down.",
    [{ ...up, rollout, after: { "shop/db": "ready" } }, watched("db", [crashing])],
  ],
])("with %s, the headline is: %s", (_, headline, deployments) => {
  expect(
    viewOf(deployments)
      .serving.map(({ text }) => text)
      .join(" "),
  ).toBe(headline);
});

test.each<[string, string, readonly WatchedDeployment[]]>([
  ["the application of the namespace's name", "shop: backup web", [up, blog]],
  ["the only application", "shop / blog: backup site", [blog]],
  ["the namespace, beside other loose deployments", "shop: backup x", [blog, loose("x", ready)]],
])("an add-on is listed with %s", (_, expected, others) => {
  const groups = groupsOf(viewOf([backup(ready), ...others]).rows).map(
    (group) => `${formatGroupName(group)}: ${group.rows.map(({ key }) => key.name).join(" ")}`,
  );
  expect(groups[0]).toBe(expected);
});

test("equal warnings of several machines are one entry", () => {
  const [cpu, memory] = [{ kind: "cpu" }, { kind: "memory" }];
  const nodes = [[cpu], [cpu, memory], [cpu]].map((warnings, at) => nodeView(`n${at + 1}`, { warnings }));
  expect(mergedWarningsOf(viewOf([], nodes))).toMatchObject([
    {
      names: ["n1", "n2", "n3"],
      warnings: [{ what: "Each of these machines is saturated: processes wait for a CPU" }],
    },
    { names: ["n2"], warnings: [{ what: "n2 is short of memory" }] },
  ]);
});
