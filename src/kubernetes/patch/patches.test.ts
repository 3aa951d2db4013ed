import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { cpuMsOf } from "../../../test/cpu-time.ts";
import { isLong, rounds } from "../../../test/rounds.ts";
import { password } from "../schema/testing/invalid-objects.ts";
import { damaged, deployment, inContainer, manifest, service, valid } from "../schema/testing/objects.ts";
import { validateObject } from "../schema/validate.ts";
import { clientSideApply } from "./apply.ts";
import { jsonPatch } from "./json-patch.ts";
import { operationsMax } from "./limits.ts";
import { mergePatch } from "./merge-patch.ts";
import { PatchError } from "./patch-error.ts";
import { strategicPatch } from "./strategic-patch.ts";

const web = valid(deployment());
const tcp = { name: "tcp", port: 53 };
const udp = { name: "udp", port: 53, protocol: "UDP" };

test("a patch of a defaulted path stores no other default", () => {
  expect(
    jsonPatch(web, [{ op: "replace", path: "/spec/strategy/rollingUpdate/maxSurge", value: 3 }]),
  ).toEqual(valid(deployment({}, {}, { strategy: { rollingUpdate: { maxSurge: 3 } } })));
});

test("a change to Recreate drops the defaults of a rolling update", () => {
  const spec = { strategy: { type: "Recreate" } };
  expect(mergePatch(web, { spec })).toEqual(valid(deployment({}, {}, spec)));
});

test("a strategic patch selects a port by its protocol", () => {
  const ports = [{ port: 53, protocol: "UDP", targetPort: 54 }];
  expect(strategicPatch(valid(service([tcp, udp])), { spec: { ports } })).toEqual(
    valid(service([tcp, { ...udp, targetPort: 54 }])),
  );
});

test("kubectl apply removes only one of two ports with the same number", () => {
  const before = clientSideApply(undefined, valid(service([tcp, udp])));
  const after = clientSideApply(undefined, valid(service([udp])));
  expect(
    strategicPatch(before, { metadata: after.metadata, spec: { ports: [{ port: 53, $patch: "delete" }] } }),
  ).toEqual(after);
});

test.each(["__proto__", "constructor", "hasOwnProperty", ".hidden", "7"])(
  "%s is an ordinary key in every patch",
  (key) => {
    const before = valid(manifest("v1", "ConfigMap", { data: { a: "1" } }));
    const after = { ...before, data: { a: "1", [key]: "2" } };
    expect(jsonPatch(before, [{ op: "add", path: `/data/${key}`, value: "2" }])).toEqual(after);
    for (const patch of [mergePatch, strategicPatch]) {
      expect(patch(before, { data: { [key]: "2" } })).toEqual(after);
      expect(patch(after, { data: { [key]: null } })).toEqual(before);
    }
  },
);

test("a JSON patch that keeps doubling the object is refused", () => {
  const patch = Array.from({ length: 40 }, (_, index) => ({
    op: "copy",
    from: "/spec",
    path: `/spec/a${index}`,
  }));
  expect(() => jsonPatch(web, patch)).toThrow("may copy or move at most");
});

test("a patch that is too long or too deep is refused", () => {
  expect(() => jsonPatch(web, Array(operationsMax + 1).fill({}))).toThrow("at most 1000 operations");
  const deep: unknown = JSON.parse(`${'{"a":'.repeat(1_000)}1${"}".repeat(1_000)}`);
  for (const patch of [mergePatch, strategicPatch]) expect(() => patch(web, deep)).toThrow("64 levels");
  expect(() => jsonPatch(web, [deep])).toThrow("64 levels");
});

test.each([[{ toString: 1 }], [[{ toString: 1 }]], [1]])(
  "a strategic patch with the namespace %j fails validation at that field",
  (namespace) => {
    const patched = strategicPatch(web, { metadata: { namespace }, spec: { replicas: 2 } });
    expect(validateObject(patched, {}).errors).toMatchObject([{ path: ["metadata", "namespace"] }]);
  },
);

test.if(isLong)("merging a list takes linear time", () => {
  const cost = (length: number): number => {
    const env = Array.from({ length }, (_, index) => ({ name: `A${index}` }));
    return cpuMsOf(() => strategicPatch(deployment({ env }), inContainer({ env: env.toReversed() })));
  };
  expect(Math.max(cost(1_000), 20) * 60).toBeGreaterThan(cost(10_000));
});

const operations = [
  { op: "test", path: "/spec/replicas", value: 1 },
  { op: "copy", from: "/spec/selector/matchLabels", path: "/metadata/labels" },
  { op: "move", from: "/metadata/labels", path: "/metadata/annotations" },
  { op: "add", path: "/spec/template/spec/containers/0/env/-", value: { name: "B" } },
  { op: "remove", path: "/spec/strategy" },
];
const directives = {
  metadata: {
    ...clientSideApply(undefined, web).metadata,
    finalizers: ["a"],
    "$deleteFromPrimitiveList/finalizers": ["b"],
  },
  ...inContainer({
    "$setElementOrder/env": [{ name: "B" }],
    env: [{ name: "B" }, { name: "A", $patch: "delete" }],
    resources: { $retainKeys: ["limits"], limits: { cpu: 1 } },
  }),
};

test.each([
  ["JSON", jsonPatch, operations],
  ["merge", mergePatch, deployment({ args: ["a"] })],
  ["strategic", strategicPatch, directives],
] as const)(
  "a damaged %s patch leaves its input alone, and fails only with a PatchError without values",
  async (_, apply, intact) => {
    const object = valid(deployment({ env: [{ name: "A", value: password }] }));
    valid(apply(object, intact));
    const property = fc.property(damaged(intact), (patch) => {
      const before = JSON.stringify([object, patch]);
      try {
        validateObject(apply(object, patch), {});
      } catch (error) {
        expect(error).toBeInstanceOf(PatchError);
        expect(String(error)).not.toContain(password);
      }
      expect(JSON.stringify([object, patch])).toBe(before);
      expect(Object.keys(Object.prototype)).toEqual([]);
    });
    await fc.assert(property, { numRuns: rounds(100, 10_000) });
  },
);
