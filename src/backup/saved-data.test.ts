/** Compares the volumes that an add-on backs up with the volumes that a restored fleet waits for. */
import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { coverageOf, offSiteCovered } from "../client/queries/backup-coverage.ts";
import { withPlaceholders } from "../model/deployment/listed-deployment.ts";
import { deploymentName, type DeploymentSpec } from "../model/deployment/spec.ts";
import { singleContainer, type VolumeMount } from "../model/deployment/template.ts";
import type { CopiesView } from "../model/storage/replication.ts";
import { holderSpec } from "../model/storage/volume-holder.ts";
import type { DeploymentView } from "../model/views.ts";
import { dataNodesField } from "./saved-data.ts";

const namespace = "shop";
const names = ["a", "b", "c", "d"];
const [plain, replicated] = [
  ["p", "q", "r"],
  ["x", "y"],
];

const deployment = fc.record({
  kind: fc.constantFrom("plain", "plain", "plain", "everywhere", "copies", "guest"),
  own: fc.constantFrom("none", "one", "perReplica"),
  plain: fc.subarray(plain),
  replicated: fc.subarray(replicated, { minLength: 1 }),
  replicas: fc.integer({ min: 0, max: 2 }),
  hasStarted: fc.boolean(),
});
type Generated = (typeof deployment extends fc.Arbitrary<infer One> ? One : never) & {
  readonly name: string;
};

const entries = [...names, ...[...plain, ...replicated].map((volume) => `volume:${volume}`)];
const list = fc.option(
  fc.subarray(entries, { minLength: 1, maxLength: 3 }).map((some) => some.join()),
  { nil: undefined, freq: 2 },
);

const hasPlainVolumes = ({ kind }: Generated): boolean => kind === "plain" || kind === "everywhere";

function specOf(one: Generated): DeploymentSpec {
  const { name, kind, own, replicas } = one;
  const mounts: readonly Pick<VolumeMount, "volume" | "perReplica" | "shared" | "from">[] = [
    ...(kind === "guest" ? one.replicated.map((volume) => ({ volume, from: `volume--${volume}` })) : []),
    ...(hasPlainVolumes(one) ? one.plain.map((volume) => ({ volume, shared: true as const })) : []),
    ...(hasPlainVolumes(one) && own === "one" ? [{ volume: "data" }] : []),
    ...(kind === "copies" || (hasPlainVolumes(one) && own === "perReplica")
      ? [{ volume: "data", perReplica: true as const }]
      : []),
  ];
  const template = singleContainer(
    {
      image: "web",
      mounts: mounts.map((mount) => ({
        kind: "volume",
        target: `/${mount.volume}`,
        readOnly: false,
        ...mount,
      })),
    },
    kind === "copies" ? { copies: 2 } : {},
  );
  return {
    namespace,
    name,
    replicas,
    template,
    ...(kind === "everywhere" && { place: { everywhere: true } }),
  };
}

function viewOf(spec: DeploymentSpec, hasData: boolean): DeploymentView {
  const freshness = { source: "charter", node: "", index: 0 } as const;
  const listed = {
    id: spec.name,
    namespace,
    name: spec.name,
    status: "active",
    epoch: 1,
    freshness,
  } as const;
  const node = { node: "1".repeat(32), nodeName: "n1" };
  const slots = hasData ? [...Array(Math.max(1, spec.replicas)).keys()] : [];
  const copies = slots.map((replica): CopiesView => ({
    replica,
    copies: [{ ...node, state: "current", isPrimary: true, isNodeUp: true }],
    stopsWithout: [],
  }));
  return {
    ...withPlaceholders(listed),
    freshness: { ...freshness, source: "steward" },
    spec,
    desired: spec.replicas,
    ...(spec.template.copies === undefined
      ? { homes: slots.map((replica) => ({ replica, ...node })) }
      : { copies }),
  };
}

function addOn(of: string | undefined, except: string | undefined): DeploymentView {
  const values = Object.entries({ repository: "s3:bucket", of, except }).filter(([, value]) => value);
  const template = singleContainer(
    { image: "muster", command: values.map((pair) => pair.join("=")) },
    { api: "fleet", labels: { "muster.program": "backup" } },
  );
  return viewOf({ namespace, name: "backup", replicas: 1, template }, false);
}

test("after a fleet restore, every deployment waits for its backed-up volumes", async () => {
  const fleets = fc.tuple(...names.map((name) => deployment.map((one): Generated => ({ ...one, name }))));
  let checked = 0;
  await fc.assert(
    fc.property(fleets, list, list, (fleet, of, except) => {
      const views = [
        ...fleet.map((one) => {
          const spec = specOf(one);
          const mountsAny = spec.template.containers.some(({ mounts }) => mounts.length > 0);
          return viewOf(spec, one.hasStarted && one.kind !== "guest" && mountsAny);
        }),
        ...replicated.map((volume) => viewOf(holderSpec(volume, { namespace }), true)),
        addOn(of, except),
      ];
      const covered = offSiteCovered(views);
      const awaitedSlots = (name: string): readonly number[] =>
        views
          .filter((view) => view.name === name)
          .flatMap((view) => [
            ...(view.copies ?? []),
            ...((covered.has(deploymentName(view)) && dataNodesField(view, views).dataNodes) || []),
          ])
          .map(({ replica }) => replica);
      for (const data of coverageOf(views, { of, except }).data) {
        if (fleet.some(({ name }) => name === data.of.name))
          expect(awaitedSlots(data.of.name ?? "")).toEqual(expect.arrayContaining(data.replicas));
        for (const volume of data.sharedVolumes) {
          // Any deployment that mounts a plain shared volume would create it empty.
          const users = fleet.filter((one) => hasPlainVolumes(one) && one.plain.includes(volume));
          for (const { name, replicas } of users)
            expect(awaitedSlots(name), `${name} waits for ${volume}`).toEqual(
              expect.arrayContaining([...Array(Math.max(1, replicas)).keys()]),
            );
          if (replicated.includes(volume)) expect(covered).toContain(`${namespace}/volume--${volume}`);
          checked += users.length;
        }
      }
    }),
    { seed: 1, numRuns: 1_000 },
  );
  expect(checked).toBeGreaterThan(1_000);
});
