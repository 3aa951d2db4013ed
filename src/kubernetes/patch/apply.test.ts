import { expect, test } from "bun:test";
import type { KubernetesObject } from "../object.ts";
import type { ObjectRecord } from "../objects/stored-object.ts";
import { deployment, inContainer, manifest, valid } from "../schema/testing/objects.ts";
import { clientSideApply } from "./apply.ts";
import { readLastApplied } from "./last-applied.ts";
import { managersMax, serverSideApply } from "./server-side-apply.ts";
import { strategicPatch } from "./strategic-patch.ts";

const ways = {
  client: clientSideApply,
  server: (live: KubernetesObject | undefined, sent: KubernetesObject) =>
    serverSideApply(live && { object: live }, sent, "kubectl").object,
};
const pairs = [
  ["client", "client"],
  ["client", "server"],
  ["server", "client"],
  ["server", "server"],
] as const;
const probed = valid(
  deployment({
    env: [{ name: "A", value: "" }],
    readinessProbe: { tcpSocket: { port: 80 } },
    resources: { limits: { cpu: 0.5 } },
  }),
);
const plain = valid(deployment());

test.each(pairs)(
  "after a %s-side apply, a %s-side apply of the same manifest changes nothing",
  (first, second) => {
    const live = ways[first](undefined, probed);
    expect(JSON.stringify(ways[second](live, probed))).toBe(JSON.stringify(live));
  },
);

test.each(pairs)(
  "after a %s-side apply, a %s-side apply removes omitted fields and keeps patched ones",
  (first, second) => {
    const live = valid(strategicPatch(ways[first](undefined, probed), inContainer({ tty: true })));
    expect(ways[second](live, plain)["spec"]).toEqual(deployment({ tty: true })["spec"]);
  },
);

test("an apply whose merged result is invalid names the field", () => {
  expect(() =>
    clientSideApply(probed, valid(deployment({ readinessProbe: { grpc: { port: 80 } } }))),
  ).toThrow("readinessProbe.grpc");
});

test("the annotation of a large object has only the keys of its data, which a later apply can remove", () => {
  const configMap = (data: object) => valid(manifest("v1", "ConfigMap", { data }));
  const live = clientSideApply(undefined, configMap({ large: "x".repeat(300_000) }));
  expect(readLastApplied(live)?.["data"]).toEqual({ large: "" });
  for (const apply of Object.values(ways))
    expect(apply(live, configMap({ a: "1" }))["data"]).toEqual({ a: "1" });
});

test("a manager's record has no value of a Secret", () => {
  const secret = valid(manifest("v1", "Secret", { stringData: { a: "a" } }));
  expect(serverSideApply(undefined, secret, "helm").managers).toEqual({
    helm: { ...secret, data: { a: "" } },
  });
});

test("an object has a limited number of managers", () => {
  let record: ObjectRecord | undefined;
  for (let index = 0; index < managersMax; index += 1)
    record = serverSideApply(record, plain, `manager-${index}`);
  expect(() => serverSideApply(record, plain, "another")).toThrow("at most 16 field managers");
});

test("as in Kubernetes, every apply keeps a key that is removed from stringData", () => {
  const [first, second] = [{ a: "a", b: "b" }, { a: "a" }].map((stringData) =>
    manifest("v1", "Secret", { stringData }),
  );
  const results = [
    clientSideApply(clientSideApply(undefined, valid(first), first), valid(second), second),
    valid(strategicPatch(valid(first), { stringData: { b: null } })),
    ...["kubectl", "helm"].map(
      (manager) =>
        serverSideApply(
          serverSideApply(undefined, valid(first), manager, first),
          valid(second),
          manager,
          second,
        ).object,
    ),
  ];
  for (const result of results) expect(result["data"]).toEqual(valid(first)["data"]);
});
