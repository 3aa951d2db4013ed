/**
 * The holder of a shared replicated volume: a deployment with `copies: 2` and one idle container, whose guests
 * (guest.ts) are the volume's users. See docs/internals/protocols/shared-volumes.md.
 */
import type { DeploymentSpec, ReplicaTemplate } from "../deployment/spec.ts";
import { isHolderTemplate, singleContainer } from "../deployment/template.ts";
import { ownImage, pauseSubcommand } from "../images/own-image.ts";
import { holderNameOf, volumeOfHolderName } from "./guest-volume.ts";

export const sharedSyncEveryMsDefault = 1_000;

/** The fields that a holder may have besides its name, template, replica count and guarantee. */
const holderFields = [
  "namespace",
  "application",
  "place",
  "storageBytes",
  "syncEveryMs",
  "verifyEveryMs",
  "failover",
  "holder",
] as const satisfies readonly (keyof DeploymentSpec)[];

export type HolderFields = Pick<DeploymentSpec, (typeof holderFields)[number]>;

/** Returns the name of the volume, if the spec is a holder's. */
export function heldVolumeOf({ name, holder }: Pick<DeploymentSpec, "name" | "holder">): string | undefined {
  return holder && volumeOfHolderName(name);
}

export function holderSpec(volume: string, fields: HolderFields): DeploymentSpec {
  return {
    name: holderNameOf(volume),
    replicas: 1,
    template: holderTemplate(volume, 2),
    guarantee: "exclusive",
    syncEveryMs: sharedSyncEveryMsDefault,
    holder: {},
    ...fields,
  };
}

/** Returns the spec that turns the volume back into a plain shared volume. The holder then deletes itself. */
export function exportingHolderSpec(
  volume: string,
  fields: Pick<HolderFields, "namespace" | "application" | "place">,
): DeploymentSpec {
  return {
    name: holderNameOf(volume),
    replicas: 1,
    template: holderTemplate(volume, undefined),
    guarantee: "exclusive",
    holder: {},
    ...fields,
  };
}

/** A change of this template would restart the users of every volume. */
function holderTemplate(volume: string, copies: 2 | undefined): ReplicaTemplate {
  const mount = { kind: "volume", volume, target: "/volume", readOnly: true } as const;
  return singleContainer(
    {
      image: ownImage,
      command: [pauseSubcommand],
      readOnlyRoot: true,
      mounts: [copies === undefined ? { ...mount, shared: true } : mount],
    },
    // As PID 1, the process ignores a stop signal that arrives while it starts.
    { networkMode: "none", stopTimeoutMs: 1_000, ...(copies && { copies }) },
  );
}

/** Refuses a holder that would run anything else, because listings and quotas leave holders out. */
export function holderConflict(
  spec: DeploymentSpec,
  isEqual: (one: ReplicaTemplate, other: ReplicaTemplate) => boolean,
): string | undefined {
  const { name, replicas, template, guarantee: _guarantee, ...fields } = spec;
  if (spec.holder === undefined)
    return isHolderTemplate(template) ? `only a holder can run ${pauseSubcommand}` : undefined;
  const volume = volumeOfHolderName(name);
  if (volume === undefined) return `a holder must have the name ${holderNameOf("VOLUME")}`;
  const extra = Object.keys(fields).find((key) => !holderFields.some((field) => field === key));
  if (extra !== undefined) return `the volume ${volume} cannot have the field ${extra}`;
  const { beside, followers } = spec.holder;
  if (beside === volume || followers?.includes(volume) === true || (beside && followers) !== undefined)
    return `the volume ${volume} must either follow another volume or be followed by others`;
  return replicas <= 1 && isEqual(template, holderTemplate(volume, template.copies))
    ? undefined
    : `the holder of the volume ${volume} must have one replica and the template that Muster generates`;
}
