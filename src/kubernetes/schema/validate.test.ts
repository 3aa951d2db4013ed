import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { rounds } from "../../../test/rounds.ts";
import { formatPath } from "../../manifest/field-path.ts";
import { withDefaults } from "./defaults.ts";
import { messagesMax } from "./findings.ts";
import { formats } from "./rules/formats.ts";
import { invalidObjects, password } from "./testing/invalid-objects.ts";
import { damaged, deployment, manifest, service, valid } from "./testing/objects.ts";
import { fieldsOf } from "./type-table.ts";
import { validateObject, validateUpdate } from "./validate.ts";

const oldIngress = manifest("extensions/v1beta1", "Ingress", {
  spec: {
    backend: { serviceName: "a", servicePort: 80 },
    rules: [{ http: { paths: [{ backend: { serviceName: "b", servicePort: "http" } }] } }],
  },
});
const autoscaler = (version: string, spec: object) =>
  manifest(`autoscaling/${version}`, "HorizontalPodAutoscaler", {
    spec: { scaleTargetRef: { kind: "Deployment", name: "web" }, maxReplicas: 3, ...spec },
  });
const oldAutoscaler = autoscaler("v2beta1", {
  metrics: [
    { type: "Resource", resource: { name: "cpu", targetAverageUtilization: 50 } },
    {
      type: "Object",
      object: { target: { kind: "Service", name: "web" }, metricName: "hits", targetValue: 5 },
    },
  ],
});

test.each(invalidObjects)("an invalid %s gives one error there, which quotes no value", (path, value) => {
  const { object, errors } = validateObject(value, {});
  expect(object).toBeUndefined();
  expect(errors.map((error) => formatPath(error.path).slice(-path.length))).toEqual([path]);
  expect(JSON.stringify(errors)).not.toContain(password);
});

test("the stored form has a namespace and folded stringData, and no null or status", () => {
  const secret = manifest("v1", "Secret", {
    type: null,
    data: { a: "eA==", b: null },
    stringData: { a: "a" },
  });
  expect(validateObject(secret, { namespace: "shop" }).object).toEqual(
    manifest("v1", "Secret", { metadata: { name: "web", namespace: "shop" }, data: { a: "YQ==" } }),
  );
  expect(
    valid(manifest("v1", "Namespace", { metadata: { name: "web", namespace: "shop" }, status: {} })),
  ).toEqual(manifest("v1", "Namespace", {}));
});

test("a Secret of exactly 1 MiB is valid", () => {
  expect(
    validateObject(manifest("v1", "Secret", { data: { a: Buffer.alloc(2 ** 20).toString("base64") } }), {})
      .errors,
  ).toEqual([]);
});

test("an unknown field is dropped and reported with a suggestion", () => {
  const { object, unknownFields } = validateObject(deployment({ comand: [], runAsUser: 1 }), {});
  expect(object).toEqual(valid(deployment()));
  expect(unknownFields.map(({ message }) => message)).toEqual([
    "is not a field of Container; did you mean command?",
    "is not a field of Container; remove it, or move it into securityContext",
  ]);
});

test("a quantity that is too large to format is refused", () => {
  expect(validateObject(deployment({ resources: { limits: { cpu: 1e58 } } }), {}).errors).toHaveLength(1);
});

test("the number of errors is limited", () => {
  expect(validateObject(deployment({ args: Array(1_000).fill(1) }), {}).errors).toHaveLength(messagesMax);
});

test("an old Deployment gets its selector from its pod's labels, with a note", () => {
  const { object, notes } = validateObject(
    { ...deployment({}, {}, { selector: null }), apiVersion: "apps/v1beta1" },
    {},
  );
  expect(object).toEqual(valid(deployment()));
  expect(notes).toMatchObject([{ path: ["apiVersion"] }]);
});

test("an old Ingress gets the current form of its backends", () => {
  expect(valid(oldIngress)["spec"]).toEqual({
    defaultBackend: { service: { name: "a", port: { number: 80 } } },
    rules: [
      {
        http: {
          paths: [
            {
              pathType: "ImplementationSpecific",
              backend: { service: { name: "b", port: { name: "http" } } },
            },
          ],
        },
      },
    ],
  });
});

test("an old autoscaler gets the current form of its metrics", () => {
  const cpu = {
    type: "Resource",
    resource: { name: "cpu", target: { type: "Utilization", averageUtilization: 50 } },
  };
  const object = {
    describedObject: { kind: "Service", name: "web" },
    metric: { name: "hits" },
    target: { type: "Value", value: "5" },
  };
  expect(valid(autoscaler("v1", { targetCPUUtilizationPercentage: 50 }))).toEqual(
    valid(autoscaler("v2", { metrics: [cpu] })),
  );
  expect(valid(oldAutoscaler)).toEqual(
    valid(autoscaler("v2", { metrics: [cpu, { type: "Object", object }] })),
  );
});

test("a monitoring kind is kept with any spec", () => {
  const monitor = manifest("monitoring.coreos.com/v1", "ServiceMonitor", { spec: { anything: [1] } });
  expect(withDefaults(valid(monitor))).toMatchObject(monitor);
});

test.each([
  ["Kustomization", "kustomize build"],
  ["GRPCRoute", "use an Ingress"],
  ["CustomResourceDefinition", "cannot be extended"],
  ["MutatingWebhookConfiguration", "no admission control"],
  ["Deploymnt", "did you mean Deployment?"],
  ["Service", "must be v1"],
])("%s in another API group is refused with advice", (kind, advice) => {
  expect(validateObject(manifest("example.com/v1", kind, {}), {}).errors[0]?.message).toContain(advice);
});

test("an update may spell out a default, but not change an immutable field", () => {
  const secret = valid(manifest("v1", "Secret", { immutable: true }));
  expect(validateUpdate(secret, withDefaults(secret))).toEqual([]);
  expect(validateUpdate(secret, { ...secret, type: "other", data: { a: "" } })).toMatchObject([
    { path: ["type"] },
    { path: ["data"] },
  ]);
});

test("every format belongs to a field of the type table", () => {
  for (const [type, fields] of Object.entries(formats))
    expect(
      Object.keys(fields).filter((name) => !fieldsOf(type)?.has(name)),
      type,
    ).toEqual([]);
});

test("a damaged object is refused, or stays valid and stable with its defaults", async () => {
  const web = deployment(
    { env: [{ name: "A" }], resources: { limits: { cpu: 1 } } },
    { volumes: [{ name: "a" }] },
  );
  const property = fc.property(
    fc.oneof(...[web, service(), oldIngress, oldAutoscaler].map(damaged)),
    (value) => {
      const { object, errors } = validateObject(value, {});
      expect(errors.length > 0).toBe(object === undefined);
      if (object !== undefined)
        expect(withDefaults(valid(withDefaults(object)))).toEqual(withDefaults(object));
    },
  );
  await fc.assert(property, { numRuns: rounds(200, 20_000) });
});
