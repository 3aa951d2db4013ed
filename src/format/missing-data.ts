/** Describes a plain volume whose recorded data is not on its node's disk. */
import { commandOf } from "../model/problems/advice-text.ts";
import { formatData, type DataRef } from "../model/storage/snapshot.ts";
import { replicaOf } from "../model/storage/volume-users.ts";

/** The restore of a `perReplica` volume needs the replica's number. */
function argumentOf(volume: string, data: DataRef): string {
  return `${formatData(data)}${data.name !== undefined && replicaOf(volume) === 0 ? "/0" : ""}`;
}

export function formatMissing(volume: string, missing: string): string {
  return missing === "replaced"
    ? `volume ${volume} has other data than its node has recorded`
    : `the data of volume ${volume} is missing`;
}

/** Returns the fault and its three remedies. */
export function formatMissingData(fault: {
  readonly volume: string;
  readonly missing: string;
  readonly data: DataRef;
  readonly deployment: string;
  readonly nodeName: string;
}): string {
  const { volume, missing, data, deployment, nodeName } = fault;
  const forget = commandOf({ kind: "forget-data", deployment, nodeName });
  return `${formatMissing(volume, missing)}; mount its disk on ${nodeName}, or run muster volume restore ${argumentOf(volume, data)} --backup latest --forget-lost, or ${missing === "replaced" ? "accept the other data" : "start empty"} with ${forget}`;
}

/** Describes a volume whose files a restore in place has deleted. */
export function formatDiscarded(volume: string, data: DataRef): string {
  return `the volume ${volume} has no data, because a restore in place has not finished; if that restore has ended, repeat muster volume restore ${argumentOf(volume, data)} --backup ID --in-place; to start empty instead, stop the volume's users and remove it with muster volume rm`;
}
