/** The part of `volume forget` for a machine that is up, but lacks the data that it has recorded. */
import type { AbandonedView } from "../../../api/deployments.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { localVolumeMountsOf } from "../../../model/deployment/template.ts";
import { isSameName, isUp } from "../../../model/fleet/member.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import { withUnknownOutcome, type Problem } from "../../../model/problems/problem.ts";
import { volumeOfHolderName } from "../../../model/storage/guest-volume.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import { listTimeoutMs, volumesOn } from "../../containers/volumes-on.ts";
import { membersNamed } from "../../fleet/node-settings/run-on-node.ts";
import { hasDataAmong, type LostDataPorts } from "./lost-data.ts";

export interface MissingVolumes {
  readonly notes: readonly string[];
  /** The shared volumes among them, as `NAMESPACE/NAME`. */
  readonly shared: readonly string[];
  /** Drops the node's records. Deletes no file, and the replicas stay on the node. */
  readonly forget: () => Promise<Outcome<AbandonedView, Problem>>;
}

/** Returns undefined unless the node responds, and reports missing data of the deployment. */
export async function missingVolumes(
  { discovery, peers }: Pick<LostDataPorts, "discovery" | "peers">,
  spec: DeploymentSpec,
  node: string,
  { awaitsImport }: { readonly awaitsImport: boolean },
): Promise<MissingVolumes | undefined> {
  const member = (await membersNamed(discovery, node)).rows.find(
    (one) => isUp(one) && (isSameName(one.name, node) || (node.length >= 8 && one.id.startsWith(node))),
  );
  if (member === undefined) return undefined;
  // An image imports the shared volumes with the names of its volumes.
  const imported = [
    volumeOfHolderName(spec.name),
    ...(awaitsImport ? localVolumeMountsOf(spec.template).map((one) => one.volume) : []),
  ];
  const volumes = (await volumesOn(peers, member.id).catch(() => [])).filter(
    (one) =>
      one.missing !== undefined &&
      (hasDataAmong(spec, [one]) ||
        (one.namespace === spec.namespace && !one.name && imported.includes(one.volume))),
  );
  if (volumes.length === 0) return undefined;
  const notes = volumes.map(
    ({ name, volume, missing }) =>
      `the ${name === undefined ? "shared " : ""}volume ${volume} starts ${missing === "replaced" ? "with the other data that it has" : "empty"} on ${member.name}`,
  );
  const forget: MissingVolumes["forget"] = async () => {
    try {
      for (const { namespace, name, volume } of volumes)
        await peers.call(
          member.id,
          methods.forgetVolume,
          { namespace, ...omitUndefined({ name }), volume },
          listTimeoutMs,
        );
      return ok({ notes });
    } catch {
      const message = `node ${member.name} has not confirmed that it abandoned the missing data`;
      return refused(withUnknownOutcome({ code: "unreachable", message, next: "try again" }));
    }
  };
  const shared = volumes.flatMap(({ namespace, name, volume }) =>
    name === undefined ? `${namespace}/${volume}` : [],
  );
  return { notes, shared, forget };
}
