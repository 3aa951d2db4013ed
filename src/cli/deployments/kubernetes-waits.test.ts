import { expect, test } from "bun:test";
import { database } from "../testing/fleet-views.ts";
import { causeText } from "../../model/causes/cause.ts";
import { singleContainer } from "../../model/deployment/template.ts";
import type { DeploymentView } from "../../model/views.ts";
import { controllerOf, versionObjectsOf } from "../../addons/kubernetes/reading/objects/controllers.ts";
import { workloadOf } from "../../addons/kubernetes/reading/objects/workload.ts";

const timing = {
  initialDelayMs: 0,
  periodMs: 1_000,
  timeoutMs: 1_000,
  successThreshold: 1,
  failureThreshold: 3,
};
const readiness = { action: { kind: "tcp", port: 80 }, ...timing } as const;
const template = singleContainer({ image: "db", probes: { readiness } });
const rollout = { version: 2, declaredMs: 0, status: "under-way", former: [] } as const;
const ready: DeploymentView = { ...database(), rollout, spec: { ...database().spec, replicas: 1, template } };
const cause = causeText("requests-failed", { errors: 30, requests: 30, oldErrors: 0, oldRequests: 90 });
const failure = { version: 2, templateHash: ready.templateHash, cause };

test.each<[string, Partial<DeploymentView>, number]>([
  ["has no traffic", {}, 1],
  ["awaits the verdict on its requests", { awaitsTraffic: true }, 0],
  ["has failed its requests", { rollout: { ...rollout, status: "paused", failure } }, 0],
])("kubectl and Helm count a ready version that %s only if it works", (_state, change, count) => {
  const workload = workloadOf({ ...ready, ...change });
  const statefulSet = { ...workload, object: { ...workload.object, kind: "StatefulSet" } };
  expect(controllerOf(workload)).toMatchObject({ status: { readyReplicas: 1, availableReplicas: count } });
  expect(controllerOf(statefulSet)).toMatchObject({ status: { updatedReplicas: count } });
  expect(versionObjectsOf(workload)).toMatchObject([{ status: { readyReplicas: count } }]);
});
