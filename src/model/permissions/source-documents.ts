/**
 * Protects the certificates of an operator-only deployment, and the documents from which a tool derives it. The tool
 * lists their names as `sources` in the JSON of `template.document`, which agents of every release store. A final `*`
 * matches any rest.
 */
import { isKnown, unknownProblem, type ListedDeployment } from "../deployment/listed-deployment.ts";
import { isApplyRecord } from "../deployment/release.ts";
import { deploymentName } from "../deployment/spec.ts";
import { usesCertificate } from "../ingress/claims.ts";
import { isMap } from "../is-map.ts";
import type { Problem } from "../problems/problem.ts";
import type { DocumentKey } from "../storage/document.ts";
import { viewProblem } from "./confinement.ts";

/**
 * Returns an error if only an operator may write or delete the document. If a deployment's sources are not
 * known, every document that an operator wrote counts as one.
 */
export function sourceProblem(
  deployments: Iterable<ListedDeployment>,
  document: DocumentKey,
  isByOperator: boolean,
): Problem | undefined {
  if (isApplyRecord(document)) return undefined;
  const { name } = document;
  for (const view of deployments) {
    if (view.status !== "active") continue;
    if (!isKnown(view)) {
      if (isByOperator) return unknownProblem(view, `it is not known whether ${name} requires an operator`);
      continue;
    }
    if (viewProblem(view) === undefined) continue;
    const sources = sourcesIn(view.spec.template.document);
    const owner = `${deploymentName(view)}, which only an operator may change`;
    if (sources === undefined && isByOperator)
      return {
        code: "forbidden",
        message: `${name} may configure ${owner}`,
        next: `ask an operator to apply ${view.name} again, which records the objects that it uses`,
      };
    const isSource = (one: string) => (one.endsWith("*") ? name.startsWith(one.slice(0, -1)) : one === name);
    if (sources?.some(isSource) || usesCertificate(view.spec, name))
      return { code: "forbidden", message: `${name} configures ${owner}`, next: "ask an operator" };
  }
  return undefined;
}

/** Returns undefined for an old record, which has an `object` but lists no sources. */
function sourcesIn(document = "{}"): readonly string[] | undefined {
  try {
    const record: unknown = JSON.parse(document);
    if (!isMap(record)) return [];
    if (Array.isArray(record["sources"])) return record["sources"].map(String);
    return "object" in record ? undefined : [];
  } catch {
    return [];
  }
}
