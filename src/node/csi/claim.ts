/** Enters this node in a volume's record, which must precede the volume's creation and attachment (S2). */
import type { PromiseTerms } from "../../model/cohort/promise.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { csiNeedOf, type CsiAttachment, type CsiMount, type CsiRecord } from "../../model/storage/csi.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import { MachineMountError } from "../promises/mounts/volume-mounter.ts";
import { volumeName } from "../../model/deployment/template.ts";
import { isForgotten, requireDetachable, type AttachmentPorts } from "./attachments.ts";
import type { LocalDriver } from "./drivers.ts";
import { topologyProblem } from "./placement.ts";
import { digestOf, recordKeyOfId, type CsiRecords, type RecordKey } from "./records.ts";
import type { EmbeddedConfig } from "../../model/storage/sources.ts";

export interface ClaimPorts extends AttachmentPorts {
  readonly records: CsiRecords;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly nodeName: string;
  /** Keeps apart the volumes of two fleets in one storage system. */
  readonly fleetPrefix: string;
}

export interface Claim {
  readonly at: RecordKey;
  readonly terms: PromiseTerms;
  readonly mount: CsiMount;
  readonly driver: LocalDriver;
  readonly secret: EmbeddedConfig | undefined;
  /** Rejects unless the promise still needs the volume and has its lease. */
  readonly confirm: () => Promise<void>;
}

/** Returns the new record, and the attachments that the caller must detach before it attaches. */
export async function claimVolume(
  ports: ClaimPorts,
  claim: Claim,
): Promise<{ readonly record: CsiRecord; readonly stale: readonly CsiAttachment[] }> {
  const { at, terms, mount, driver } = claim;
  const leasedBy = terms.guarantee === undefined ? undefined : `${terms.name}/${terms.replica}`;
  const own = {
    node: ports.peers.self,
    nodeName: ports.nodeName,
    nodeId: driver.info.nodeId,
    ...omitUndefined({ access: mount.csi.access, leasedBy }),
  };
  const fences = driver.spec.fences === true && driver.info.attaches && leasedBy !== undefined;
  let stale: readonly CsiAttachment[] = [];
  const record = await ports.records.update(at, async (before) => {
    if (before !== undefined) checkRecord(ports, before, claim);
    const others = (before?.attachments ?? []).filter(
      ({ node, nodeId }) => node !== own.node || nodeId !== own.nodeId,
    );
    stale = others.filter(({ access }) => access !== "many" || own.access !== "many");
    const owner = before?.owner ?? terms.name;
    for (const other of stale.filter(({ node }) => node !== own.node))
      await requireDetachable(ports, at, other, { owner, mayFence: fences && other.leasedBy === leasedBy });
    // The lease is confirmed between the read and the write, so a former holder cannot overwrite a later claim.
    await claim.confirm();
    // The store gives an unchanged value no new version.
    const usedAtMs = Math.max(Math.round(ports.clock.wallMs()), (before?.usedAtMs ?? 0) + 1);
    return { ...describeVolume(ports, claim, before), attachments: [...others, own], usedAtMs };
  });
  return { record, stale };
}

/**
 * A volume that Muster created gets a second record when a mount names its ID. Rejects if a node may write under
 * the other record (S7). Follows the claim, so that of two concurrent mounts at least one sees the other.
 */
export async function requireAliasesUnused(
  ports: ClaimPorts,
  { at, mount: { csi } }: Claim,
  id: string,
): Promise<void> {
  const { records, peers } = ports;
  const byId = recordKeyOfId(at.namespace, csi.driver, id);
  const candidates =
    csi.id === undefined ? [{ ...byId, ...(await records.read(byId)) }] : await records.list(at.namespace);
  for (const { record, ...alias } of candidates) {
    if (alias.key === at.key || record?.driver !== csi.driver || record.volume?.id !== id) continue;
    for (const other of record.attachments)
      if (other.node !== peers.self && (other.access !== "many" || csi.access !== "many"))
        await requireDetachable(ports, alias, other, { owner: record.owner, mayFence: false });
  }
}

export function warnOfOrphan(logger: Logger, { driver, creation }: CsiRecord): void {
  if (creation === undefined) return;
  const fields = { driver, volume: creation.name };
  logger.warn("abandoned the creation of a CSI volume; delete it in the storage system if it exists", fields);
}

function checkRecord(ports: ClaimPorts, record: CsiRecord, { mount, driver: { spec, info } }: Claim): void {
  if (record.driver !== spec.name)
    throw new Error(
      `its data is with the CSI driver ${record.driver}: use that driver, or another volume name`,
    );
  if (record.isDeleting === true && record.volume !== undefined)
    throw new Error("its removal has begun: remove it again to finish");
  // Not every driver checks this, and a file system for one machine does not survive two.
  if (mount.csi.access === "many" && record.volume && record.creation && record.creation.access !== "many")
    throw new Error("it was created for one writer: remove access: many, or use another volume name");
  const unreachable = topologyProblem(record, info);
  if (unreachable !== undefined) throw new MachineMountError(unreachable);
  const namesake = record.attachments.find(
    (one) => one.nodeId === info.nodeId && one.node !== ports.peers.self && !isForgotten(ports, one),
  );
  if (info.attaches && namesake !== undefined)
    throw new Error(
      `the CSI driver ${spec.name} has the node ID ${info.nodeId} on ${namesake.nodeName} too: give each machine its own`,
    );
}

function describeVolume(
  { fleetPrefix, logger }: ClaimPorts,
  { at, terms, mount, driver: { spec, info }, secret }: Claim,
  before: CsiRecord | undefined,
): Omit<CsiRecord, "attachments" | "usedAtMs"> {
  const { id, sizeBytes, access, parameters = {}, fsType = spec.fsType } = mount.csi;
  const need = csiNeedOf(terms, mount);
  const common = {
    owner: need.owner,
    name: volumeName(need, terms.replica),
    driver: spec.name,
    ...omitUndefined({ secret }),
  };
  if (id !== undefined) return { ...common, volume: { id, context: parameters, bytes: 0, topologies: [] } };
  if (before?.volume !== undefined)
    return { ...common, volume: before.volume, ...omitUndefined({ creation: before.creation }) };
  if (!info.creates) throw new Error(`the CSI driver ${spec.name} cannot create volumes: set csi.id`);
  let name = before?.creation?.name ?? `muster-${digestOf(fleetPrefix, at.namespace, at.key)}`;
  // An old record can be marked without an ID. The driver may still delete the volume of that name.
  if (before?.isDeleting === true) {
    warnOfOrphan(logger, before);
    name = `muster-${digestOf(name)}`;
  }
  const creation = {
    name,
    parameters: { ...spec.parameters, ...parameters },
    ...omitUndefined({ sizeBytes, fsType, access, topology: before?.creation?.topology ?? info.topology }),
  };
  return { ...common, creation };
}
