import { expect, test } from "bun:test";
import { withBinding } from "../../claims/binding.ts";
import type { KubernetesObject } from "../../object.ts";
import { claim, specOf, workload, type Parts } from "../testing/objects.ts";
import { translate } from "../translate.ts";
import type { Compatibility } from "../translation.ts";

const container = "volumeMounts: [{name: data, mountPath: /data}]";
const set = (replicas: number, templates = [claim()], parts: Parts = {}) =>
  workload({
    kind: "StatefulSet",
    name: "my-db",
    spec: `replicas: ${replicas}, volumeClaimTemplates: ${JSON.stringify(templates)}`,
    container,
    ...parts,
  });
const user = (kind: string) =>
  workload({
    kind,
    container,
    pod: "volumes: [{name: data, persistentVolumeClaim: {claimName: data-my-db-0}}]",
  });
const filled = claim("", "data-my-db-0");
const member = withBinding(filled, { member: { set: "my-db", replica: 0, volume: "data" } });
const running = { running: new Map([["my-db", specOf(set(1))]]) };

function errorsOf(objects: readonly KubernetesObject[], fleet: Partial<Compatibility> = {}): string {
  const compatibility = { isStored: () => false, ...fleet };
  const errors = translate({ objects, compatibility }).diagnostics.filter((one) => one.severity === "error");
  return errors.map(({ message }) => message).join("\n");
}

test.each<[string, KubernetesObject[], Partial<Compatibility>?]>([
  ["the claim does not exist", [set(1), user("Job")]],
  ["it does not exist: apply it with replicas: 0", [member, user("Job")]],
  ["it has pods", [set(1), member, user("Job")], running],
  ["it has pods", [set(2), claim("", "data-my-db-1")], running],
  ["its pods have several claims", [set(1, [claim(), claim("", "logs")]), filled]],
  ["has the class replicated", [set(1), claim("storageClassName: replicated", "data-my-db-0")]],
  ["deployment/web mounts it", [set(1), filled, user("Deployment")]],
  ["cronjob/web would always need it", [set(0), filled, user("CronJob")]],
  ["it is operator-only", [set(1, [claim()], { pod: "hostPID: true" }), filled]],
])("data that cannot move is refused: %s", (reason, objects, fleet = {}) => {
  expect(errorsOf(objects, fleet)).toContain(reason);
});

test("a StatefulSet that waits for data is not released by a change that prevents the move", () => {
  const spec = specOf(set(0));
  const waiting = new Map([["my-db", { ...spec, template: { ...spec.template, missing: "the data" } }]]);
  const objects = [set(1, [claim(), claim("", "logs")]), filled];
  expect(errorsOf(objects, { running: waiting, isStored: () => true })).toContain("several claims");
});

test("a StatefulSet waits for the Job that fills its claim, and a stopped one lends its claim", () => {
  const setAmong = (...objects: KubernetesObject[]) => translate({ objects }).workloads.at(-1);
  expect(setAmong(set(1), filled, user("Job"))).toMatchObject({
    missing: ["the result of job/web"],
    dataMoves: [],
  });
  expect(setAmong(set(0), filled)).toMatchObject({ awaitedData: [expect.any(String)], dataMoves: [] });
  expect(setAmong(set(1), filled)?.dataMoves).toHaveLength(1);
  expect(setAmong(set(0), member, user("Pod"))?.dataMoves).toHaveLength(1);
  expect(setAmong(set(0), member)).toMatchObject({ awaitedData: [], dataMoves: [] });
});
