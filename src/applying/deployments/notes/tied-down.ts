/**
 * Tells the user when a change first ties a service to one machine by a bind mount or an image's `VOLUME`, and names
 * the lines that would free it. Neither looks like a volume in the user's file.
 */
import { joined } from "../../../format/counting.ts";
import { deploymentName, type DeploymentSpec } from "../../../model/deployment/spec.ts";
import { failsOverWithData, tyingBindsOf } from "../../../model/storage/replica-data.ts";
import type { Declared } from "../../declared.ts";
import type { Note } from "../../note.ts";
import { disposableLine, ownVolumesOf } from "../image-volumes.ts";

export function tiedDownNotes(
  { composed, services, resolved }: Declared,
  spec: DeploymentSpec,
  before: DeploymentSpec | undefined,
): readonly Note[] {
  const name = deploymentName(spec);
  const isCompose = (services ?? composed?.specs.map(deploymentName))?.includes(name) === true;
  const copies = isCompose ? "`x-muster-copies: 2`" : "`copies: 2`";
  const note = (cause: string, ...steps: readonly (string | undefined)[]): readonly Note[] => {
    const parts = [`${spec.name} stays on one machine, because ${cause}`, ...steps];
    return [{ kind: "tied-down", reason: parts.filter((part) => part !== undefined).join("; ") }];
  };
  const binds = tyingBindsOf(spec);
  if (binds.length > 0 && (before === undefined || tyingBindsOf(before).length === 0)) {
    const cause = `it writes to ${joined([...new Set(binds.map(({ source }) => source))])}`;
    if (resolved?.workloads.has(name) === true) return note(cause, "to survive that machine, use a claim");
    // A single writer fails over only with a lease.
    const lease =
      spec.job === undefined && spec.replicas === 1 ? " and `guarantee: exclusive` to the manifest" : "";
    const shared = isCompose
      ? composed?.downtimeAdvice.get(name)
      : `add \`shared: true\` to the mount${lease}, provided that all machines share the folder`;
    if (spec.job !== undefined)
      return note(cause, `to survive that machine, ${shared ?? "mount an NFS or SMB volume instead"}`);
    return note(
      cause,
      `to survive that machine, add \`:ro\` if it only reads, mount a tmpfs if the files are disposable, or move the files into a volume and add ${copies}`,
      shared && `or ${shared}`,
    );
  }
  const targets = ownVolumesOf(spec).map(({ target }) => target);
  const isFree = spec.place?.everywhere === true || failsOverWithData(spec.template);
  if (targets.length === 0 || isFree || (before !== undefined && ownVolumesOf(before).length > 0)) return [];
  return note(
    `it keeps files in ${joined(targets)}`,
    `to survive that machine, add ${copies}, or \`${disposableLine(spec, targets, isCompose)}\` if the files are disposable`,
  );
}
