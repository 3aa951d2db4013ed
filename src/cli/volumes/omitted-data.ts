/** The refusals of commands that would copy or replace only a part of the data that the user has named. */
import { CommandFailure } from "../../client/failures.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { backupOmissionsOf } from "../../client/queries/backup-coverage.ts";
import { formatPlace, omittedPlacesOf } from "../../client/queries/omitted-places.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { viewProblem } from "../../model/permissions/confinement.ts";
import type { DataRef } from "../../model/storage/snapshot.ts";
import { keptVolumesOf, standsFor } from "../../model/storage/volumes.ts";
import { parseData } from "./data-name.ts";
import { declaredIn, findNamed } from "./volume-target.ts";

export const partialOption = (condition: string) =>
  ["--partial", `${condition}: continue although some data is left out, such as a bind mount`] as const;

/** Throws if a command on a whole project or namespace leaves out the data that `lines` describe. */
export function refuseOmissions(lines: readonly string[], isPartial: boolean): void {
  if (lines.length > 0 && !isPartial)
    throw new CommandFailure({
      code: "conflict",
      message: ["nothing was changed, because the result would be incomplete:", ...lines].join("\n  "),
      next: "add --partial to continue without that data",
    });
}

/**
 * Throws if `text` names a whole deployment that also has data outside its volumes. With `backup`, the places in the
 * add-on's `except` do not count. `volumes` are those of an existing snapshot.
 */
export async function refuseWholeDeployment(
  client: MusterClient,
  { text, namespace }: { readonly text: string; readonly namespace: string },
  kind: "new snapshot" | "snapshot" | "backup" | "archive",
  volumes?: readonly string[],
): Promise<void> {
  const [path = "", snapshot] = text.split("@");
  const named = await findNamed(client, parseData(path, namespace));
  if (named?.data.name === undefined || named.volumes !== undefined) return;
  const { data, deployment: view } = named;
  if (view === undefined || !isKnown(view)) return;
  const kept = keptVolumesOf(view.spec);
  const stored = kept.flatMap(({ volume, stores }) => (stores ? volume : []));
  const included = volumes ?? (stored.length > 0 ? [...new Set(stored)] : standsFor(view.spec));
  const places =
    kind === "backup"
      ? backupOmissionsOf(await declaredIn(client, data.namespace)).filter(({ name }) => name === data.name)
      : omittedPlacesOf(view);
  const separate = (kind === "new snapshot" ? kept : []).flatMap(({ name, volume }) =>
    included.includes(volume)
      ? []
      : `the volume ${volume}, which has its own snapshots as ${name ?? `volume:${volume}`}`,
  );
  const omitted = new Set([...places.map(formatPlace), ...separate]);
  // The command itself refuses a deployment without volumes.
  if (omitted.size === 0 || included.length === 0) return;
  // The agent's refusal of an editor comes first.
  if (viewProblem(view) !== undefined && (await client.self()).role !== "operator") return;
  throw new CommandFailure({
    code: "conflict",
    message: `nothing was changed, because the ${kind} ${kind === "new snapshot" ? "would lack" : "lacks"} ${[...omitted].join(", and ")}`,
    next: `to continue with only the volumes, name them: ${formatVolumes(data, included)}${snapshot === undefined ? "" : `@${snapshot}`}`,
  });
}

/** Returns `shop/db/data,logs`, or `shop/db/data,logs.1` with a replica. */
export function formatVolumes({ namespace, name, replica }: DataRef, volumes: readonly string[]): string {
  return `${namespace}/${name}/${volumes.join()}${replica === undefined ? "" : `.${replica}`}`;
}
