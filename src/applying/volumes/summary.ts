/** Describes the change or write of a holder as that of a volume. */
import type { WriteResponse } from "../../api/writes.ts";
import { formatBytes } from "../../format/bytes.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { storageBytesDefault } from "../../model/storage/replication.ts";
import { heldVolumeOf } from "../../model/storage/volume-holder.ts";
import type { DeploymentChange, VolumeSummary } from "../changes.ts";
import type { Reached } from "../kind.ts";

/** Returns the `volume` field for a change or write. */
export function volumeSummary(spec: DeploymentSpec): { readonly volume?: VolumeSummary } {
  const name = heldVolumeOf(spec);
  if (name === undefined) return {};
  const {
    storageBytes = storageBytesDefault,
    template: { copies },
  } = spec;
  return { volume: copies === undefined ? { name, copies: 1 } : { name, copies, storageBytes } };
}

/**
 * Removes the agent's notes on an exporting holder, and on the users of its volume. The agent would describe the
 * holder as a service, and advise a waiting user to remove the copies. `volumes` has the holders that `spec` needs.
 */
export function withoutConversionNotes(
  response: WriteResponse,
  spec: DeploymentSpec,
  volumes: readonly DeploymentSpec[],
): WriteResponse {
  const isExporting = [spec, ...volumes].some(
    ({ holder, template }) => holder !== undefined && template.copies === undefined,
  );
  return isExporting ? { ...response, notes: [] } : response;
}

export function formatVolumeChange(volume: VolumeSummary, action: DeploymentChange["action"]): string {
  if (action === "delete") return "unmount, the data is kept";
  return action === "none" ? "unchanged" : `${action}, ${formatKind(volume)}`;
}

export function formatVolumeWrite(volume: VolumeSummary, state: Reached | "unchanged"): string {
  return `${state === "accepted" || state === "unchanged" ? state : "ready"}, ${formatKind(volume)}`;
}

function formatKind({ storageBytes }: VolumeSummary): string {
  return storageBytes === undefined ? "plain" : `replicated, ${formatBytes(storageBytes)}`;
}
