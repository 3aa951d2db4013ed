/** Builds the notes on mounts whose `from` names no replicated volume. The fleet accepts them, but runs wait. */
import type { MusterClient } from "../../../client/muster-client.ts";
import { deploymentName, type DeploymentSpec } from "../../../model/deployment/spec.ts";
import { allVolumeMountsOf, dataVolumesOf } from "../../../model/deployment/template.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import { isHeld, guestVolumesOf, type GuestVolume } from "../../../model/storage/guest-volume.ts";
import type { Note } from "../../note.ts";
import type { Key } from "../../declared.ts";

type Cause = Extract<Note, { kind: "guest-volume" }>["cause"];

/** Returns the notes by deployment name. Each volume's owner is checked as it will be after the apply. */
export async function guestNotes(
  client: MusterClient,
  specs: readonly DeploymentSpec[],
  pruned: readonly Key[],
): Promise<ReadonlyMap<string, readonly Note[]>> {
  const notesOf = async (source: GuestVolume): Promise<readonly Note[]> => {
    const isOwner = (key: Key): boolean => deploymentName(key) === deploymentName(source);
    const owner = specs.find(isOwner) ?? (pruned.some(isOwner) ? "pruned" : await readOwner(client, source));
    const cause = typeof owner === "object" ? mismatchOf(owner, source) : owner;
    return cause === undefined ? [] : [{ kind: "guest-volume", source, cause }];
  };
  const entries = specs.map(async (spec) => {
    const sources = guestVolumesOf(
      spec.namespace,
      allVolumeMountsOf(spec.template).filter((mount) => !isHeld(mount)),
    );
    const distinct = new Map(sources.map((source) => [source.volume, source]));
    return [deploymentName(spec), (await Promise.all(distinct.values().map(notesOf))).flat()] as const;
  });
  return new Map(await Promise.all(entries));
}

/** Returns undefined if the fleet cannot determine whether the deployment exists. */
async function readOwner(client: MusterClient, key: Key): Promise<DeploymentSpec | "not-found" | undefined> {
  try {
    const { status, spec } = await client.inspect(key);
    return status === "active" ? spec : "not-found";
  } catch (error) {
    if (!(error instanceof ProblemError)) throw error;
    return error.problem.code === "not-found" ? "not-found" : undefined;
  }
}

function mismatchOf(
  { template, replicas, scale }: DeploymentSpec,
  { volume, replica }: GuestVolume,
): Cause | undefined {
  if (template.copies === undefined) return "no-copies";
  if (!dataVolumesOf(template).includes(volume)) return "no-volume";
  return replica < Math.max(replicas, scale?.max ?? 0) ? undefined : "no-replica";
}
