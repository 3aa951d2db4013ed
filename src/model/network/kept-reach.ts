/** Recognizes the versions from before protocol 7, which have no `reach` and keep all destinations. */
import type { ReplicaTemplate } from "../deployment/spec.ts";
import { baseHash } from "../deployment/spec-version.ts";
import type { DeploymentView } from "../views.ts";

export function keptReachField({ reach }: ReplicaTemplate): { readonly keepsReach?: true } {
  return reach === undefined ? { keepsReach: true } : {};
}

/** Returns the base hashes of the versions that keep all destinations, also when they are declared again. */
export function keptReachOf({ spec, templateHash, heldUpdate, rollout }: DeploymentView): readonly string[] {
  return [{ templateHash, ...keptReachField(spec.template) }, heldUpdate, ...(rollout?.former ?? [])].flatMap(
    (one) => (one?.keepsReach ? baseHash(one.templateHash) : []),
  );
}
