/** The rules for the writes of a deployer, in addition to those for an editor. */
import type { DeclareOptions } from "../../api/deployments.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { isSameVersion } from "../../model/deployment/spec-version.ts";
import { allVolumeMountsOf, dataVolumesOf } from "../../model/deployment/template.ts";
import { deletesItself } from "../../model/jobs/job.ts";
import { namespaceOf } from "../../model/ingress/owners.ts";
import type { Caller } from "../../model/permissions/caller.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { versionOf } from "../../node/cohorts/specs/sealed-spec.ts";
import type { NodeApi } from "../../node/node-api.ts";
import { requirePermission } from "./forbidden-errors.ts";
import { hashMapper } from "./masks.ts";
import type { Found } from "./recheck.ts";
import { redacted } from "./redact.ts";

/** Refuses a write that gives a shell or makes Muster delete data. A scaling or a rollback has no `spec`. */
export function refuseBeyondDeploying(caller: Caller, found: Found, spec?: DeploymentSpec): void {
  if (caller.role !== "deployer") return;
  if (!found.ok && found.error.code !== "not-found") throw new ProblemError(found.error);
  const before = found.ok && found.value.status === "active" ? found.value.spec : undefined;
  const data = before ? dataVolumesOf(before.template) : [];
  const cache =
    spec && allVolumeMountsOf(spec.template).find((one) => one.cache && data.includes(one.volume));
  const templates = [spec?.template, before?.template];
  const action =
    (templates.some((one) => one?.oneOff) && "a one-off run") ||
    // The objects of a workload include Secrets, and claims that are deleted with a replica.
    (templates.some((one) => one?.document !== undefined) && "changing a Kubernetes workload") ||
    (deletesItself(spec?.job) && "a job that deletes itself through expireAfter") ||
    (cache && `turning the volume ${cache.volume} into a cache`);
  if (action) requirePermission(caller, "change", undefined, action);
}

/** Translates the versions that a declaration is based on and waits for, which a deployer knows only as masked. */
export async function withPlainHashes(
  node: NodeApi,
  caller: Caller,
  spec: DeploymentSpec,
  options: DeclareOptions,
): Promise<DeclareOptions> {
  const { basis, afterVersions } = options;
  const found = basis && (await node.deployments.inspect(spec));
  const isCurrent =
    basis && found?.ok && isSameVersion(versionOf(redacted(caller, found.value, undefined, node)), basis);
  const awaited = Object.entries(afterVersions ?? {}).map(([name, one]) => [
    name,
    hashMapper("unmask", node, namespaceOf(name))(one),
  ]);
  return {
    ...options,
    ...(isCurrent && { basis: versionOf(found.value) }),
    ...(afterVersions && { afterVersions: Object.fromEntries(awaited) }),
  };
}
