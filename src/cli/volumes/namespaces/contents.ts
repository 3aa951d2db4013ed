/** Lists everything that `muster delete --all --volumes` removes from a namespace, in the order of removal. */
import { unfinishedDeletionName } from "../../../applying/volumes/unfinished.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { readAll } from "../../../client/queries/known-views.ts";
import { isKnown } from "../../../model/deployment/listed-deployment.ts";
import { viewProblem } from "../../../model/permissions/confinement.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { configStoreName } from "../../../model/storage/config.ts";
import { csiStoreName } from "../../../model/storage/csi.ts";
import { isHolder } from "../../../model/storage/held-volumes.ts";
import { formatData, formatSnapshot, isFinished } from "../../../model/storage/snapshot.ts";
import { isSharedVolume } from "../../../model/storage/volumes.ts";
import type { VolumeView } from "../../../model/views.ts";
import type { WriteResponse } from "../../../api/writes.ts";
import type { Key } from "../../../applying/declared.ts";
import { formatSubject } from "../../../format/volume-names.ts";
import { formatSize } from "../../images/image-format.ts";
import type { NodeId } from "../../../model/ids.ts";
import { silentMachinesOf } from "./silent-machines.ts";
import { volumeListName } from "./volume-list.ts";

export interface Item {
  readonly kind: string;
  readonly name: string;
  readonly node?: string;
  readonly size?: string;
  /** Muster's own bookkeeping, which the output omits. */
  readonly isInternal?: boolean;
  /** The reason why an editor cannot remove the item. */
  readonly editorProblem?: Problem | undefined;
  /** Resolves with the write for a deployment, whose replicas stop afterwards. */
  remove(): Promise<{ readonly key: Key; readonly response: WriteResponse } | undefined>;
}

export interface Listing {
  readonly items: readonly Item[];
  readonly unreachable?: readonly string[];
  /** The machines that have listed their volumes. */
  readonly responded?: readonly NodeId[];
}

type Lister = (client: MusterClient, namespace: string) => Promise<Listing>;

const nothing = (): undefined => undefined;

/** An add-on such as GitOps would create deployments again, and a holder outlasts its users. */
const deploymentsOfRank =
  (rank: "add-on" | "deployment" | "holder"): Lister =>
  async (client, namespace) => {
    const all = await readAll(() => client.deployments(namespace, { complete: true }));
    const items = all.flatMap((one): Item | [] => {
      const isAddOn = isKnown(one) && one.spec.template.api !== undefined;
      if (rank !== (isAddOn ? "add-on" : isHolder(one) ? "holder" : "deployment") || one.status !== "active")
        return [];
      const key = { namespace, name: one.name };
      return {
        kind: rank,
        name: formatSubject(key),
        isInternal: rank === "holder",
        editorProblem: isKnown(one) ? viewProblem(one) : undefined,
        remove: async () => ({ key, response: await client.delete(key) }),
      };
    });
    return { items };
  };

const operations: Lister = async ({ snapshots }, namespace) => ({
  items: (await snapshots.list({ namespace })).operations
    .filter((one) => !isFinished(one))
    .map((one) => ({
      kind: `running ${one.kind}`,
      name: formatData(one.of),
      node: one.nodeName,
      remove: () => snapshots.cancel(one).then(nothing),
    })),
});

const volumes: Lister = async (client, namespace) => {
  const listing = await client.allVolumes({});
  const { nodes, csi = [] } = listing;
  const itemOf = (
    kind: string,
    row: Pick<VolumeView, "name" | "volume" | "bytes">,
    options: object,
  ): Item => {
    const { name, volume, bytes } = row;
    return {
      kind,
      name: isSharedVolume(row) ? formatData({ namespace, volume }) : `${namespace}/${name}/${volume}`,
      ...(bytes !== undefined && { size: formatSize(bytes) }),
      remove: () =>
        client
          .removeVolume({ namespace, ...(name !== undefined && { name }) }, volume, options)
          .then(nothing),
    };
  };
  const isOwn = (row: { readonly namespace: string }): boolean => row.namespace === namespace;
  const local = nodes.flatMap(({ node, nodeName, volumes: current, oldCopies = [] }) =>
    [
      ...current
        .filter(isOwn)
        .map((row) => itemOf(row.copy === undefined ? "volume" : "replicated volume", row, { node })),
      ...oldCopies.filter(isOwn).map((row) => itemOf("old copy", row, { node, isOld: true })),
    ].map((item) => ({ ...item, node: nodeName })),
  );
  const external = csi
    .filter(isOwn)
    .map((row) => itemOf("CSI volume", { ...row, volume: `${row.volume}@${row.driver}` }, {}));
  return {
    items: [...local, ...external],
    unreachable: silentMachinesOf(listing),
    responded: nodes.map(({ node }) => node),
  };
};

const snapshots: Lister = async (client, namespace) => {
  const { snapshots: all, unreachable } = await client.snapshots.list({ namespace });
  const items = all.map((one): Item => {
    const name = formatSnapshot(one);
    return {
      kind: "snapshot",
      name,
      node: one.nodeName,
      size: formatSize(one.bytes),
      editorProblem: one.isOperatorOnly && {
        code: "forbidden",
        message: `only an operator can remove the snapshot ${name}`,
      },
      remove: () => client.snapshots.remove(one).then(nothing),
    };
  });
  return { items, unreachable };
};

const configsOfKind =
  (kind: "secret" | "config"): Lister =>
  async ({ configs }, namespace) => ({
    items: (await configs.list(kind, namespace)).map(({ name }) => ({
      kind,
      name: `${namespace}/${name}`,
      remove: () => configs.remove(kind, { namespace, name }).then(nothing),
    })),
  });

const documents: Lister = async (client, namespace) => ({
  items: (await client.documents.list(namespace))
    .filter(({ name }) => name !== unfinishedDeletionName)
    .map(({ name }) => ({
      kind: "document",
      name: `${namespace}/${name}`,
      isInternal: name === volumeListName,
      remove: () => client.documents.delete({ namespace, name }).then(nothing),
    })),
});

const stores: Lister = async (client, namespace) => ({
  items: (await client.stores.list(namespace)).map(({ name }) => ({
    kind: "store",
    name: `${namespace}/${name}`,
    isInternal: name === configStoreName || name === csiStoreName,
    remove: () => client.stores.delete({ namespace, name }).then(nothing),
  })),
});

/** Each list is read when the items of the earlier ones are gone. */
export const listers: readonly Lister[] = [
  deploymentsOfRank("add-on"),
  deploymentsOfRank("deployment"),
  deploymentsOfRank("holder"),
  operations,
  volumes,
  snapshots,
  configsOfKind("secret"),
  configsOfKind("config"),
  documents,
  stores,
];

export async function listContents(client: MusterClient, namespace: string): Promise<Required<Listing>> {
  const listings = await Promise.all(listers.map((list) => list(client, namespace)));
  return {
    items: listings.flatMap(({ items }) => items),
    unreachable: [...new Set(listings.flatMap(({ unreachable = [] }) => unreachable))],
    responded: listings.flatMap(({ responded = [] }) => responded),
  };
}

export function formatItem({ kind, name, node, size }: Item): string {
  return `${kind} ${name}${node === undefined ? "" : ` on ${node}`}${size === undefined ? "" : ` (${size})`}`;
}
