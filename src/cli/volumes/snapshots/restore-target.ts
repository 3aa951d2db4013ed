/** Finds the data that a restore replaces, which may have changed its name since the snapshot or backup. */
import type { MusterClient } from "../../../client/muster-client.ts";
import { CommandFailure } from "../../../client/failures.ts";
import { joined } from "../../../format/counting.ts";
import { formatData, type DataRef, type SnapshotRecord } from "../../../model/storage/snapshot.ts";
import { deploymentsOf, ownVolumesOf, standsFor } from "../../../model/storage/volumes.ts";
import { declaredIn, findDeployment, keyOf } from "../volume-target.ts";

type Source = Pick<SnapshotRecord, "of" | "volumes" | "shared" | "identities">;

/**
 * Returns `of`, unless its shared volumes have become a deployment's own, as with x-muster-copies. A restore would
 * then fill a volume that nothing mounts. Only the identity proves that the deployment has the same data, so without
 * one the error has the command that `commandFor` returns.
 */
export async function restoreTarget(
  client: MusterClient,
  { of, volumes, shared = [], identities = {} }: Source,
  commandFor: (target: string) => string,
): Promise<DataRef> {
  const { namespace, volume } = of;
  const all = await declaredIn(client, namespace);
  const choose = (targets: readonly DataRef[]): string =>
    targets.map(formatData).map(commandFor).join(", or ");
  const [view] = all.filter(({ name }) => name === of.name);
  const several = view === undefined ? [] : standsFor(view.spec);
  if (several.length > 1)
    throw new CommandFailure({
      code: "conflict",
      message: `${formatData(of)} now uses several replicated volumes, and a restore replaces one of them; nothing was changed`,
      next: `run ${choose(several.map((one) => ({ namespace, volume: one })))}`,
    });
  if ((await findDeployment(client, keyOf(of))) !== undefined) return of;
  const unmounted = (volume === undefined ? shared : [volume]).filter(
    (one) => deploymentsOf({ namespace, volume: one }, all).length === 0,
  );
  const owners = all
    .filter(({ spec }) => ownVolumesOf(spec).some((use) => unmounted.includes(use.volume)))
    .map(({ name }) => ({ namespace, name }));
  if (owners.length === 0) return of;
  const rows = (await client.allVolumes({})).nodes.flatMap((node) => node.volumes);
  const hasData = (name: string): boolean =>
    volumes.every((one) =>
      rows.some(
        (row) =>
          row.namespace === namespace &&
          row.name === name &&
          row.volume === one &&
          row.identity !== undefined &&
          row.identity === identities[one],
      ),
    );
  const [owner, another] = owners.filter(({ name }) => hasData(name));
  if (owner !== undefined && another === undefined) return owner;
  throw new CommandFailure({
    code: "conflict",
    message: `no deployment mounts the shared volume ${joined(unmounted)}, but ${joined(owners.map(formatData))} has its own volume of that name; nothing was changed`,
    next: `to replace that volume's data, run ${choose(owners)}; to restore the shared volume, first apply a manifest that mounts it, with replicas: 0`,
  });
}
