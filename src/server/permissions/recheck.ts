/**
 * No Raft log spans deployments, so concurrent requests can pass each other's checks. Each request therefore repeats
 * its check after its write. Of two such requests, at least one sees the other, and is undone.
 */
import type { DeploymentKey, DeploymentsApi } from "../../api/deployments.ts";
import type { WriteOptions, WriteResponse } from "../../api/writes.ts";
import { byField } from "../../model/cohort/event.ts";
import { withRestrictionsOf } from "../../model/ingress/restrictions.ts";
import type { Outcome } from "../../model/outcome.ts";
import { valueOf, type Problem } from "../../model/problems/problem.ts";
import type { DeploymentView } from "../../model/views.ts";

export type Found = Outcome<DeploymentView, Problem>;
type Written = Outcome<WriteResponse, Problem>;

/** Follows a write. Returns its outcome, or undoes the write and throws if the check now fails. */
export type Recheck = (written: Written, options: WriteOptions) => Promise<Written>;

export const noRecheck: Recheck = async (written) => written;

/**
 * `found` is the deployment before the write. `check` judges the write, or the state `now` if that is given. It skips
 * silent deployments, because an undo needs a known conflict.
 */
export function recheckOf(
  api: DeploymentsApi,
  key: DeploymentKey,
  found: Found,
  check: (now?: DeploymentView) => Promise<unknown>,
): Recheck {
  return async (written, { by }) => {
    try {
      if ((written.ok ? written.value : written.error.stored)?.changed) await check();
      return written;
    } catch (error) {
      const now = valueOf(await api.inspect(key));
      // A later change without the conflict has replaced the write, and must stay.
      const [verdict] = await Promise.allSettled([check(now)]);
      if (verdict.status === "fulfilled" || now.status !== "active") throw error;
      const options = { requestId: Bun.randomUUIDv7(), createOnly: false, ...byField(by) };
      if (found.ok && found.value.status === "active")
        valueOf(await api.declare(withRestrictionsOf(found.value.spec, now.spec), options));
      // A deployment whose leader did not respond may have existed.
      else if (found.ok || found.error.code === "not-found") valueOf(await api.delete(key, options));
      throw error;
    }
  };
}
