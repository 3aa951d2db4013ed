/** Chooses the edits that replicate a volume or speed up a failover. An edit must pass the checks of `apply`. */
import { allVolumeMountsOf, sharedVolumesOf } from "../deployment/template.ts";
import { omitUndefined } from "../omit-undefined.ts";
import { runtimeKindOf } from "../runtimes/runtime-table.ts";
import { unsupportedOf } from "../runtimes/unsupported.ts";
import { copiesConflict } from "../storage/copies-conflicts.ts";
import { failoverConflict } from "../storage/fast-failover.ts";
import { heldVolumeNameMax, holderNameOf } from "../storage/guest-volume.ts";
import { asGuest, guestConflict } from "../storage/guest.ts";
import { heldVolumeOf } from "../storage/volume-holder.ts";
import { distinct, machinesForQuorum } from "./machines.ts";
import type { Edit, FleetFacts, Risk } from "./risk.ts";
import type { DeploymentSpec } from "../deployment/spec.ts";
import { tyingBindsOf } from "../storage/replica-data.ts";

export function editOf(field: Edit["field"], spec: DeploymentSpec): Edit {
  return {
    field,
    namespace: spec.namespace,
    name: spec.name,
    ...omitUndefined({ volume: heldVolumeOf(spec) }),
  };
}

/** `users` are the deployments that plain volumes tie to one machine. */
export function copiesEdits(
  users: readonly DeploymentSpec[],
  fleet: FleetFacts,
): Pick<Risk, "edits" | "needs"> {
  if (users.some((spec) => spec.job === undefined && tyingBindsOf(spec).length > 0)) return { edits: [] };
  const own = users.length === 1 ? users.flatMap(ownCopiesEdit) : [];
  const edits = own.length > 0 ? own : sharedCopiesEdits(users);
  if (edits.length === 0) return { edits };
  if (fleet.nodes.length < machinesForQuorum) return { edits, needs: "machines" };
  return { edits };
}

function ownCopiesEdit(spec: DeploymentSpec): readonly Edit[] {
  const unshared = (containers: DeploymentSpec["template"]["containers"]) =>
    containers.map((container) => ({
      ...container,
      mounts: container.mounts.map((mount) => {
        if (mount.kind !== "volume") return mount;
        const { shared: _shared, ...own } = mount;
        return own;
      }),
    }));
  const template = {
    ...spec.template,
    copies: 2,
    containers: unshared(spec.template.containers),
    initContainers: unshared(spec.template.initContainers),
  } as const;
  const isShared = sharedVolumesOf(spec).length > 0;
  return copiesConflict({ ...spec, template }) === undefined &&
    unsupportedOf(runtimeKindOf(template), { copies: 2 }).length === 0
    ? [{ ...editOf("copies", spec), ...(isShared && { unshares: true }) }]
    : [];
}

function sharedCopiesEdits(users: readonly DeploymentSpec[]): readonly Edit[] {
  const mounts = users.flatMap(({ template }) => allVolumeMountsOf(template));
  const volumes = distinct(mounts.flatMap(({ shared, volume }) => (shared === true ? volume : [])));
  const isRefused = (spec: DeploymentSpec): boolean => {
    const template = asGuest(spec.template, ({ shared, volume }) => shared && holderNameOf(volume));
    return guestConflict({ ...spec, template }) !== undefined;
  };
  if (users.some(isRefused) || volumes.some(({ length }) => length > heldVolumeNameMax)) return [];
  const namespace = users[0]?.namespace ?? "";
  return volumes.map((volume) => ({ field: "copies", namespace, name: holderNameOf(volume), volume }));
}

/** Returns an edit for each of the specs, or none if one of them would still wait for its lease. */
export function failoverEdits(leased: readonly DeploymentSpec[]): readonly Edit[] {
  const canBeFast = (spec: DeploymentSpec): boolean =>
    failoverConflict({ ...spec, failover: "fast" }) === undefined;
  return leased.every(canBeFast) ? leased.map((spec) => editOf("failover", spec)) : [];
}
