/**
 * Clients translate Kubernetes objects themselves, and an older client rewrites every workload of a namespace in
 * its own way. These checks refuse the writes that would restart pods or mount the wrong volume.
 */
import type { NodeApi } from "../../node/node-api.ts";
import { isKnown, unknownProblem } from "../../model/deployment/listed-deployment.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { allVolumeMountsOf } from "../../model/deployment/template.ts";
import {
  baseSpecProtocol,
  protocolOfJob,
  protocolOfSpec,
  serviceLinksSince,
} from "../../model/fleet/protocol.ts";
import { ProblemError, valueOf } from "../../model/problems/problem.ts";
import type { DocumentSpec } from "../../model/storage/document.ts";
import type { HeaderDoc } from "../http/endpoint.ts";
import * as v from "valibot";

export const protocolHeader: HeaderDoc = {
  name: "Muster-Protocol",
  description:
    "The client's newest protocol version. Some changes of Kubernetes workloads and claims need at least 5 or 6.",
};

const recordSchema = v.pipe(
  v.string(),
  v.parseJson(),
  v.object({ object: v.object({}), translation: v.optional(v.number()) }),
);

export async function refuseOlderWorkload(
  api: NodeApi,
  headers: Headers,
  spec: DeploymentSpec,
): Promise<void> {
  const record = recordOf(spec);
  if (Number(headers.get(protocolHeader.name)) >= serviceLinksSince || record === undefined) return;
  // A script that edits a spec keeps its newer fields. A client of 0.3.0 keeps only the record, or a Job's template.
  const isAfter030 =
    isCurrent(headers) || (spec.job ? protocolOfJob(spec.job) : protocolOfSpec(spec)) > baseSpecProtocol;
  if (isAfter030 && isLatest(record)) return;
  const found = await api.deployments.find(spec);
  const view = !found.ok && found.error.code === "not-found" ? undefined : valueOf(found);
  if (view !== undefined && !isKnown(view))
    throw new ProblemError(unknownProblem(view, "it may need a newer client"));
  const held = view?.status === "active" ? view.spec : undefined;
  if (held && isLatest(recordOf(held)))
    refuse(`changing ${deploymentName(spec)}`, "a client newer than 0.4.0");
  if (isAfter030) return;
  if (held && (protocolOfSpec(held) > baseSpecProtocol || recordOf(held)?.translation !== undefined))
    refuse(`changing ${deploymentName(spec)}`);
  const mounted = new Set(held && allVolumeMountsOf(held.template).map(({ volume }) => volume));
  if (allVolumeMountsOf(spec.template).every(({ volume }) => mounted.has(volume))) return;
  refuse(`finding the data for the claims of ${deploymentName(spec)}`);
}

/** The annotation and the document that locate a claim's data are defined in src/kubernetes/claims. */
export async function refuseOlderClaim(
  api: NodeApi,
  headers: Headers,
  { namespace, name, content }: DocumentSpec,
): Promise<void> {
  const annotation = '"muster/storage"';
  if (isCurrent(headers) || content.includes(annotation)) return;
  for (const [document, text] of [
    [name, annotation],
    ["deleted-claims", `"${name}"`],
  ] as const) {
    const found = await api.documents.get({ namespace, name: document });
    if (!found.ok && ["not-found", "forbidden"].includes(found.error.code)) continue;
    if (valueOf(found).content.includes(text)) refuse(`changing ${namespace}/${name}`);
  }
}

function isCurrent(headers: Headers): boolean {
  return Number(headers.get(protocolHeader.name)) > baseSpecProtocol;
}

function recordOf({ template }: DeploymentSpec) {
  const parsed = v.safeParse(recordSchema, template.document);
  return parsed.success ? parsed.output : undefined;
}

/** The versions of the translation are defined in src/kubernetes/objects/compatibility.ts. */
function isLatest(record: ReturnType<typeof recordOf>): boolean {
  return (record?.translation ?? 0) >= 3;
}

function refuse(action: string, client = "a client of release 0.4.0 or later"): never {
  throw new ProblemError({
    code: "conflict",
    message: `${action} needs ${client}`,
    next: "upgrade the muster command on this computer",
  });
}
