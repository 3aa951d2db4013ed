/** Keeps an editor from diverting the connections of a deployment that only operators may change. */
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { aliasNamesOf, type Reach } from "../../model/network/reach.ts";
import { specProblem } from "../../model/permissions/confinement.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import type { NodeApi } from "../../node/node-api.ts";

/** Throws `forbidden` if `wanted` adds an alias that is the name or an alias of such a deployment. */
export async function refuseOperatorAliases(
  deployments: NodeApi["deployments"],
  wanted: Reach & { readonly namespace: string; readonly name?: string },
): Promise<void> {
  const { namespace, name } = wanted;
  if (aliasNamesOf(wanted).length === 0) return;
  const current = name === undefined ? undefined : await deployments.inspect({ namespace, name });
  const held =
    current?.ok === true && current.value.status === "active" ? aliasNamesOf(current.value.spec) : [];
  const added = aliasNamesOf(wanted).filter((alias) => !held.includes(alias));
  for (const other of added.length === 0 ? [] : await deployments.list(namespace)) {
    if (other.status !== "active" || !isKnown(other) || specProblem(other.spec) === undefined) continue;
    const taken = [other.name, ...aliasNamesOf(other.spec)].find((alias) => added.includes(alias));
    if (taken !== undefined)
      throw new ProblemError({
        code: "forbidden",
        message: `the name ${taken} leads to ${deploymentName(other)}, which has host access, so only an operator may use it as an alias`,
        next: "choose another name or other labels, or ask an operator",
      });
  }
}
