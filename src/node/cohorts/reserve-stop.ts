/**
 * Reserves the stop of replicas in their disruption budget. For a budget of several deployments, the request is
 * logged before the other deployments are read. Of two concurrent requests, at least one therefore sees the other.
 */
import type { DeploymentKey, DeploymentsApi } from "../../api/deployments.ts";
import type { WriteOptions } from "../../api/writes.ts";
import { stopRefusal, type ReserveStop } from "../../model/deployment/disruption.ts";
import { unknownProblem } from "../../model/deployment/listed-deployment.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import type { Problem } from "../../model/problems/problem.ts";
import type { DeploymentView, ReplicaView } from "../../model/views.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import { errorMessage } from "../../model/error-message.ts";

export interface BudgetPorts extends Pick<DeploymentsApi, "inspect"> {
  change(key: DeploymentKey, options: WriteOptions, change: ReserveStop): Promise<Outcome<unknown, Problem>>;
}

/** Returns the reason why the replicas must keep running, if there is one. */
export async function reserveStop(
  deployments: BudgetPorts,
  key: DeploymentKey,
  isStopping: (replica: ReplicaView) => boolean,
  options: WriteOptions,
): Promise<Problem | undefined> {
  const first = await checkBudget(deployments, key, isStopping);
  if (!first.ok) return first.error;
  const { spec, replicas } = first.value;
  const promises = replicas.filter(isStopping).map(({ promise }) => promise);
  if (spec.disruption === undefined || promises.length === 0) return undefined;
  const log = (state: Pick<ReserveStop, "stop">) =>
    deployments.change(
      key,
      { ...options, requestId: `${state.stop ?? "cancelled"}/${Bun.hash(options.requestId)}` },
      { kind: "reserve-stop", promises, ...state },
    );
  if (spec.disruption.with !== undefined) {
    const requested = await log({ stop: "requested" });
    const second = requested.ok ? await checkBudget(deployments, key, isStopping) : requested;
    if (!second.ok) return log({}).then(() => second.error);
  }
  const granted = await log({ stop: "granted" });
  return granted.ok ? undefined : granted.error;
}

/** Reserves a stop in the background. The leader asks again until the grant is in its log. */
export function reserveForLeader(
  { clock, logger }: { readonly clock: Clock; readonly logger: Logger },
  deployments: BudgetPorts,
  key: DeploymentKey,
  promise: string,
): void {
  reserveStop(deployments, key, (one) => one.promise === promise, {
    requestId: `${promise}/${clock.wallMs()}`,
  }).catch((error: unknown) =>
    logger.debug("cannot reserve a stop", { promise, error: errorMessage(error) }),
  );
}

/** Returns the deployment's view if its budget allows the stop now. */
export async function checkBudget(
  deployments: Pick<DeploymentsApi, "inspect">,
  key: DeploymentKey,
  isStopping: (replica: ReplicaView) => boolean,
): Promise<Outcome<DeploymentView, Problem>> {
  const own = await deployments.inspect(key);
  if (!own.ok) return own;
  const others: DeploymentView[] = [];
  for (const name of new Set(own.value.spec.disruption?.with)) {
    const other = await deployments.inspect({ namespace: key.namespace, name });
    if (other.ok && other.value.freshness.source === "steward") others.push(other.value);
    else if (other.ok || other.error.code !== "not-found") return refused(unknownProblem({ ...key, name }));
  }
  const refusal = stopRefusal(own.value, others, own.value.replicas.filter(isStopping));
  if (refusal === undefined) return ok(own.value);
  return refused({
    code: "conflict",
    message: `${deploymentName(key)}: ${refusal}`,
    next: "wait until more replicas are ready, or change the budget",
  });
}
