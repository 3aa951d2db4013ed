/** Announces the connections to machines and metadata services that a change closes. */
import { isUpgraded } from "../../../client/earlier-release.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import type { FileMessage } from "../../../kubernetes/files/file-object.ts";
import { comparable } from "../moved-tags.ts";
import { deploymentName, type DeploymentSpec } from "../../../model/deployment/spec.ts";
import { keptReachOf } from "../../../model/network/kept-reach.ts";
import { shortList } from "../../../model/short-list.ts";
import type { DeploymentView } from "../../../model/views.ts";
import { templateHashOf } from "../../../wire/encoding/digest.ts";
import type { Resolved } from "../../declared.ts";

export const endedReachStart = "machines and cloud metadata are closed to the new version of";

/** Returns at most one message for all of `specs`. `services` has the names of the Compose services. */
export async function endedReachMessages(
  client: MusterClient,
  specs: readonly DeploymentSpec[],
  views: readonly DeploymentView[],
  { services, resolved }: { readonly services: readonly string[]; readonly resolved: Resolved | undefined },
): Promise<readonly FileMessage[]> {
  const ended: DeploymentSpec[] = [];
  for (const spec of specs) {
    const view = views.find((one) => deploymentName(one) === deploymentName(spec));
    if (view === undefined || spec.template.networkMode !== undefined || spec.template.reach?.length)
      continue;
    if ((view.spec.template.reach ?? view.spec.template.networkMode) !== undefined) continue;
    const { template } = await comparable(client, spec, view.spec);
    if (![templateHashOf(view.spec.template), ...keptReachOf(view)].includes(templateHashOf(template)))
      ended.push(spec);
  }
  if (ended.length === 0 || !(await isUpgraded(client))) return [];
  const lines = ended.map(deploymentName).map((name) => {
    if (resolved?.workloads.has(name) === true) return "the pod annotation `muster/reach: machines,metadata`";
    return `\`${services.includes(name) ? "x-muster-" : ""}reach: [machines, metadata]\``;
  });
  const names = ended.map(({ name }) => name);
  const message = `${endedReachStart} ${shortList(names, 3)}; to keep them open, an operator adds ${[...new Set(lines)].join(" or ")}`;
  return [{ severity: "note", message, about: ended.map(deploymentName)[0] ?? "" }];
}
