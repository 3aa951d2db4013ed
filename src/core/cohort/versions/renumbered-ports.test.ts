import { expect, test } from "bun:test";
import { defined } from "../../../model/assert.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { claimsOfSpec } from "../../../model/ingress/claims.ts";
import { endpointsOf } from "../endpoints.ts";
import type { CohortState } from "../state.ts";
import { running, specOf } from "../testing/harness.ts";

type Use = (port: number) => Partial<DeploymentSpec>;
const published: Use = (container) =>
  specOf(2, `web:${container}`, [{ container, published: 80, protocol: "tcp" }]);
const alias: Use = (target) => ({
  aliasMaps: [{ name: "web", ports: [{ port: 80, target, protocol: "tcp" }] }],
});
const host: Use = (port) => ({ programs: { "muster/entrance": [{ host: "example.org", port }] } });

/** Returns an update from port 8080 to 9090, with these numbers of ready old and new replicas. */
function during(use: Use, old: number, fresh: number, oldUse = use): CohortState {
  const specWith = (container: number): DeploymentSpec => ({
    ...specOf(2, `web:${container}`, [{ container, protocol: "tcp" }]),
    ...(container === 8080 ? oldUse : use)(container),
  });
  const change = {
    kind: "declare",
    spec: specWith(9090),
    templateHash: "web:9090",
    createOnly: false,
  } as const;
  const harness = running(specWith(8080));
  harness
    .report("b", "g/1", 2, "running", { openPorts: [8080] })
    .report("c", "g/2", 2, "running", { openPorts: [8080] });
  const { machine } = harness.feed({ kind: "request", requestId: "update", change });
  const state = defined(machine.state, "a state");
  const first = defined(state.promises.get("g/1"), "a promise");
  const promises = Array.from({ length: old + fresh }, (_, replica) => {
    const promise = {
      ...first,
      id: `g/${replica}`,
      replica,
      templateHash: replica < old ? "web:8080" : "web:9090",
    };
    return [promise.id, promise] as const;
  });
  return { ...state, promises: new Map(promises) };
}

const listed = (state: CohortState): readonly number[] =>
  endpointsOf(state).replicas.map((one) => one.replica);

test.each([
  [2, 0, 8080, [0, 1]],
  [2, 1, 8080, [0, 1]],
  [1, 1, 9090, [1]],
  [0, 2, 9090, [0, 1]],
])(
  "with %d old and %d new replicas, connections go to port %d of the replicas %j",
  (old, fresh, port, replicas) => {
    for (const use of [published, alias, host]) expect(listed(during(use, old, fresh))).toEqual(replicas);
    expect(endpointsOf(during(published, old, fresh)).ports).toMatchObject([
      { container: port, published: 80 },
    ]);
    expect(endpointsOf(during(alias, old, fresh)).aliasMaps?.[0]?.ports).toMatchObject([
      { port: 80, target: port },
    ]);
    const { programs = {} } = endpointsOf(during(host, old, fresh));
    expect(claimsOfSpec({ ...specOf(1), programs })).toMatchObject([{ site: { port } }]);
  },
);

test("all replicas stay listed if nothing forwards to the port, or if the old version has opened the new number", () => {
  expect(listed(during(() => ({}), 2, 1))).toEqual([0, 1, 2]);
  const state = during(alias, 2, 1);
  const openPorts = defined(state.openPorts, "open ports").map((one) => ({ ...one, ports: [9090] }));
  expect(listed({ ...state, openPorts })).toEqual([0, 1, 2]);
});

test("no connection goes to a port that the old version did not expose in the same way", () => {
  const local: Use = (container) =>
    specOf(2, `web:${container}`, [{ container, published: 80, local: true, protocol: "tcp" }]);
  const both: Use = (port) => ({ ...published(port), ...alias(port) });
  for (const use of [published, host, both])
    for (const oldUse of [() => ({}), local, alias]) {
      const state = during(use, 2, 1, oldUse);
      expect(listed(state)).toEqual([0, 1, 2]);
      expect(endpointsOf(state).ports).toMatchObject([{ container: 9090 }]);
    }
});
