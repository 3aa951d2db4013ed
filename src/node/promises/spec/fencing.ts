/**
 * Passes the fencing token to an instance of an exclusive deployment. Systems that the instance writes to can
 * then reject writes with an older token.
 */
import { fencingToken } from "../../../model/cohort/lease.ts";
import type { PromiseTerms } from "../../../model/cohort/promise.ts";
import type { ContainerSpec } from "../../../ports/container-runtime.ts";
import { runtimeKindOf, supports } from "../../../model/runtimes/runtime-table.ts";

export const tokenVariable = "MUSTER_FENCING_TOKEN";
const tokenPath = "/run/muster/fencing-token";

/** Adds the token as an environment variable, and as a file if the runtime supports files. */
export function withFencingToken(spec: ContainerSpec, terms: PromiseTerms): ContainerSpec {
  if (terms.guarantee === undefined) return spec;
  const token = fencingToken(terms);
  const file = { path: tokenPath, content: token, mode: 0o444 };
  return {
    ...spec,
    env: [...spec.env.filter((line) => !line.startsWith(`${tokenVariable}=`)), `${tokenVariable}=${token}`],
    ...(supports(runtimeKindOf(terms.template), "files") ? { files: [...(spec.files ?? []), file] } : {}),
  };
}
