/** Tells the user when a change first ties a service to one machine, and names the lines that would free it. */
import { joined } from "../../../format/counting.ts";
import { deploymentName, type DeploymentSpec } from "../../../model/deployment/spec.ts";
import { keepsData, localVolumeMountsOf } from "../../../model/deployment/template.ts";
import { failsOverWithData, tyingBindsOf } from "../../../model/storage/replica-data.ts";
import type { Declared } from "../../declared.ts";
import type { Note } from "../../note.ts";

export function tiedDownNotes(
  { composed, services, resolved }: Declared,
  spec: DeploymentSpec,
  before: DeploymentSpec | undefined,
): readonly Note[] {
  const name = deploymentName(spec);
  const isCompose = (services ?? composed?.specs.map(deploymentName))?.includes(name) === true;
  const isKubernetes = resolved?.workloads.has(name) === true;
  const copies = isCompose ? "`x-muster-copies: 2`" : "`copies: 2`";
  const note = (cause: string, next: string): readonly Note[] => [
    { kind: "tied-down", reason: `${spec.name} stays on one machine, because ${cause}; ${next}` },
  ];
  const binds = tyingBindsOf(spec);
  if (binds.length > 0) {
    if (before !== undefined && tyingBindsOf(before).length > 0) return [];
    const cause = `it writes to ${joined([...new Set(binds.map(({ source }) => source))])}`;
    if (isKubernetes) return note(cause, "to survive that machine, use a claim with two copies");
    const shared = isCompose ? composed?.downtimeAdvice.get(name) : manifestSharing(spec);
    const survive = `to survive that machine, mount a volume with ${copies} instead`;
    return note(cause, shared === undefined ? survive : `${survive}, or ${shared}`);
  }
  const isFree = spec.place?.everywhere === true || failsOverWithData(spec.template);
  if (isFree || isKubernetes || spec.job !== undefined || spec.holder !== undefined) return [];
  const mounts = localVolumeMountsOf(spec.template).filter(({ cache }) => cache !== true);
  const [first] = mounts;
  if (first === undefined || (before !== undefined && keepsData(before.template))) return [];
  const targets = [...new Set(mounts.map(({ target }) => target))];
  const shared = [...new Set(mounts.flatMap((mount) => (mount.shared === true ? mount.volume : [])))];
  const replicate = `add ${copies} to ${shared.length > 0 ? `the volume ${joined(shared)}` : spec.name}`;
  const discard = isCompose
    ? `\`tmpfs: [${targets.join(", ")}]\``
    : `\`{volume: ${first.volume}, target: ${first.target}, cache: true}\``;
  return note(
    `it keeps files in ${joined(targets)}`,
    `to survive that machine, ${replicate}; if the files are disposable, mount ${discard}`,
  );
}

function manifestSharing({ template }: DeploymentSpec): string | undefined {
  return keepsData(template)
    ? undefined
    : "set `update: {order: start-first}`, provided that all machines share that folder";
}
