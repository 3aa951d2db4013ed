import { expect, test } from "bun:test";
import { singleContainer } from "../model/deployment/template.ts";
import type { ContainerReport } from "../model/cohort/promise.ts";
import type { DeploymentView, ReplicaView } from "../model/views.ts";
import { omitUndefined } from "../model/omit-undefined.ts";
import { waitsFor } from "./replica-status.ts";

const template = singleContainer({ image: "nginx:1.27" });

function textOf(replica: Partial<ReplicaView>, runtime?: string): string | undefined {
  const container: ContainerReport = {
    name: "main",
    isInit: false,
    phase: "starting",
    ready: false,
    restarts: 0,
  };
  const one: ReplicaView = {
    replica: 0,
    promise: "",
    node: "",
    nodeName: "n1",
    phase: "starting",
    ready: false,
    restarts: 0,
    sinceMs: 0,
    templateHash: "",
    address: "",
    containers: [container],
    ...replica,
  };
  const spec = {
    namespace: "default",
    name: "web",
    replicas: 1,
    template: { ...template, ...omitUndefined({ runtime }) },
  };
  const view: DeploymentView = {
    id: "",
    namespace: "default",
    name: "web",
    spec,
    templateHash: "",
    status: "active",
    running: 0,
    desired: 1,
    epoch: 1,
    replicas: [one],
    unplaced: [],
    freshness: { source: "steward", node: "", index: 0 },
  };
  return waitsFor(view, one);
}

test("a starting replica shows the image that it pulls, unless it has its own message", () => {
  expect(textOf({})).toBe("pulling nginx:1.27");
  expect(textOf({ message: "no such image" })).toBe("no such image");
  expect(textOf({ phase: "running" })).toBeUndefined();
  // The node has not reported the containers yet.
  expect(textOf({ containers: [] })).toBeUndefined();
  expect(textOf({}, "process")).toBeUndefined();
});
