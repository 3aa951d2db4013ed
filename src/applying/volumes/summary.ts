/** Describes the change or write of a holder as that of a volume. */
import type { WriteResponse } from "../../api/writes.ts";
import { formatBytes } from "../../format/bytes.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { storageBytesDefault } from "../../model/storage/replication.ts";
import { heldVolumeOf } from "../../model/storage/volume-holder.ts";
import type { DeploymentChange, VolumeSummary } from "../changes.ts";
import type { Reached } from "../kind.ts";
import { removeVolumeCommand } from "../../model/problems/advice-text.ts";
import { stopsFirstWarning } from "../../model/deployment/stop-first.ts";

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
 * Removes the agent's notes that mislead during a conversion: a holder is no service, and a user must not be
 * advised to remove the copies that one of its `volumes` is exporting.
 */
export function withoutConversionNotes(
  response: WriteResponse,
  spec: DeploymentSpec,
  volumes: readonly DeploymentSpec[],
): WriteResponse {
  const removals = volumes
    .filter(({ template }) => template.copies === undefined)
    .map((holder) => removeVolumeCommand(holder, heldVolumeOf(holder) ?? ""));
  const misleads = (note: string): boolean =>
    spec.holder === undefined
      ? removals.some((command) => note.includes(command))
      : note === stopsFirstWarning;
  return { ...response, notes: response.notes.filter((note) => !misleads(note)) };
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
