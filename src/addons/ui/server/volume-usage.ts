/** Reads the volumes of a deployment or an application, with the sizes that `muster volume ls` shows. */
import type { MusterClient } from "../../../client/muster-client.ts";
import { isKnown } from "../../../model/deployment/listed-deployment.ts";
import { allVolumeMountsOf } from "../../../model/deployment/template.ts";
import { ignoreRefusal } from "../../../model/problems/problem.ts";
import { copyBytesOf } from "../../../model/storage/replication.ts";
import { storedUseOf, useOf, volumesOf, type VolumeUse } from "../../../model/storage/volumes.ts";
import type { DeploymentView, VolumeView } from "../../../model/views.ts";
import type { PageRequests, VolumeUsage } from "../page-messages.ts";
import { volumeKind } from "./deployment-details.ts";

/** The volumes that each node has listed, by node name. */
type Listings = ReadonlyMap<string, readonly VolumeView[]>;

export async function readVolumeUsage(
  client: MusterClient,
  { namespace, name, isApplication }: PageRequests["volumes"]["given"],
): Promise<readonly VolumeUsage[]> {
  const views = (await client.deployments(namespace))
    .filter(isKnown)
    .filter(({ status, spec }) => status === "active" && spec.template.oneOff === undefined);
  const mounted = views
    .filter(({ spec }) => (isApplication ? spec.application : spec.name) === name)
    .flatMap(({ spec }) =>
      allVolumeMountsOf(spec.template).map((mount) => ({
        use: useOf(spec, mount),
        kind: volumeKind(spec, mount),
      })),
    );
  const volumes = [...new Map(mounted.map((one) => [keyOf(one.use), one])).values()].map(({ use, kind }) => {
    const having = (role: "stores" | "mounts") =>
      views.filter(({ spec }) => volumesOf(spec).some((one) => keyOf(one) === keyOf(use) && one[role]));
    return { use, kind, users: having("mounts"), stores: having("stores") };
  });
  // Measuring is slow, so only the nodes with the data are asked.
  const nodes = new Set(
    volumes.flatMap(({ stores }) => stores.flatMap(slotsOf).flatMap((slot) => slot.nodes)),
  );
  const listings: Listings = new Map(
    await Promise.all(
      [...nodes].map(async (node) => {
        const listed = await client.allVolumes({ node, namespace }).catch(ignoreRefusal);
        return [node, listed?.nodes.find(({ nodeName }) => nodeName === node)?.volumes ?? []] as const;
      }),
    ),
  );
  return volumes.map(({ use, kind, users, stores }) => ({
    volume: use.volume,
    owner: use.name,
    kind: use.storage === "replicated" ? "replicated" : use.storage === "plain" ? "local" : kind,
    users: users.map((user) => user.name),
    storedBy: stores[0]?.name,
    ...measure(use, stores, listings),
  }));
}

function keyOf({ name = "", volume }: VolumeUse): string {
  return `${name}/${volume}`;
}

interface Slot {
  readonly replica: number;
  readonly nodes: readonly string[];
  readonly sizeBytes?: number;
}

function slotsOf({ spec, homes = [], copies }: DeploymentView): readonly Slot[] {
  if (copies === undefined) return homes.map(({ replica, nodeName }) => ({ replica, nodes: [nodeName] }));
  return copies.map((slot) => ({
    replica: slot.replica,
    nodes: slot.copies.map(({ nodeName }) => nodeName),
    sizeBytes: copyBytesOf(spec, [slot]),
  }));
}

function measure(use: VolumeUse, stores: readonly DeploymentView[], listings: Listings) {
  const all = stores.flatMap((view) =>
    slotsOf(view).map(({ replica, nodes, sizeBytes }) => {
      const found = nodes
        .flatMap((node) => listings.get(node) ?? [])
        .find((one) => {
          const stored = storedUseOf(view.spec, replica, one);
          return stored && keyOf(stored) === keyOf(use) && (one.copy?.usedBytes ?? one.bytes) !== undefined;
        });
      return {
        // Replicas on one node share a plain volume, unless each has its own.
        key: `${nodes.join()} ${use.perReplica === true || use.storage === "replicated" ? replica : ""}`,
        nodes,
        usedBytes: found?.copy?.usedBytes ?? found?.bytes,
        sizeBytes: found?.copy?.sizeBytes ?? sizeBytes,
      };
    }),
  );
  const parts = [...new Map(all.map((one) => [one.key, one])).values()];
  return {
    nodes: [...new Set(parts.flatMap(({ nodes }) => nodes))],
    usedBytes: sumOf(parts.map(({ usedBytes }) => usedBytes)),
    sizeBytes: sumOf(parts.map(({ sizeBytes }) => sizeBytes)),
  };
}

function sumOf(figures: readonly (number | undefined)[]): number | undefined {
  const known = figures.filter((one) => one !== undefined);
  return known.length === 0 || known.length < figures.length ? undefined : known.reduce((a, b) => a + b);
}
