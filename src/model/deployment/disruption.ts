/** Disruption budgets, which limit how many replicas drains, volume moves and evictions may stop. */

/** A number of replicas, or a percentage of the desired number such as `25%`. */
export type Share = number | string;

/** Has either `minAvailable` or `maxUnavailable`. Percentages are rounded up. */
export interface DisruptionBudget {
  readonly minAvailable?: Share;
  readonly maxUnavailable?: Share;
  /** A replica that is not ready may stop even while too few others are ready. */
  readonly evictUnready?: true;
  /** The other deployments of the namespace whose replicas also count. */
  readonly with?: readonly string[];
}

export const budgetPeersMax = 64;

/** The states of a reserved stop. In both, the replica already counts as unavailable. */
export const stopReservations = ["requested", "granted"] as const;
export type StopReservation = (typeof stopReservations)[number];

/** Reserves the stop of replicas. Without `stop`, ends their reservations. */
export interface ReserveStop {
  readonly kind: "reserve-stop";
  readonly promises: readonly string[];
  readonly stop?: StopReservation;
}

export const percentagePattern = /^(100|[1-9]?\d)%$/;

/** Returns the share as a number of replicas, which the caller rounds. */
export function replicasIn(share: Share, desired: number): number {
  return typeof share === "number" ? share : (Number.parseInt(share, 10) * desired) / 100;
}

export function requiredReplicas(
  { minAvailable = 0, maxUnavailable }: DisruptionBudget,
  desired: number,
): number {
  const count = Math.ceil(replicasIn(maxUnavailable ?? minAvailable, desired));
  return maxUnavailable === undefined ? count : Math.max(0, desired - count);
}

/** Returns whether the budget also forbids a move in which the successor starts first. */
export function forbidsMoves(budget: DisruptionBudget | undefined): boolean {
  return replicasIn(budget?.maxUnavailable ?? 1, 1) === 0;
}

interface Counted {
  readonly phase: string;
  readonly ready: boolean;
  readonly stop?: string;
}

/** Returns why the budget forbids stopping some of `replicas` now, if it does. */
export function budgetRefusal(
  budget: DisruptionBudget,
  desired: number,
  replicas: readonly Counted[],
  stopping: readonly Counted[],
): string | undefined {
  const isProtected = ({ phase, ready }: Counted): boolean =>
    (phase === "running" || phase === "backoff") && (ready || budget.evictUnready !== true);
  if (!stopping.some(isProtected)) return undefined;
  const { length } = replicas.filter(
    (one) => one.phase === "running" && one.ready && one.stop === undefined && !stopping.includes(one),
  );
  const required = requiredReplicas(budget, desired);
  if (length >= required && !forbidsMoves(budget)) return undefined;
  return `the disruption budget needs ${required} of ${desired} replicas ready, and ${length} would remain`;
}

/** Like `budgetRefusal`, for a deployment's view. `others` includes the deployments in the budget's `with`. */
export function stopRefusal(
  view: BudgetView,
  others: readonly BudgetView[],
  stopping: readonly Counted[],
): string | undefined {
  const budget = view.spec.disruption;
  const all = [
    view,
    ...others.filter(({ namespace, name }) => namespace === view.namespace && budget?.with?.includes(name)),
  ];
  const desired = all.reduce((sum, one) => sum + one.desired, 0);
  return (
    budget &&
    budgetRefusal(
      budget,
      desired,
      all.flatMap(({ replicas }) => replicas),
      stopping,
    )
  );
}

interface BudgetView {
  readonly namespace: string;
  readonly name: string;
  readonly spec: { readonly disruption?: DisruptionBudget };
  readonly desired: number;
  readonly replicas: readonly Counted[];
}

/** The text is stored in histories, so it must not change. */
export function formatBudget(budget: DisruptionBudget | undefined): string {
  const keys = ["minAvailable", "maxUnavailable", "evictUnready", "with"] as const;
  return (
    keys.flatMap((key) => (budget?.[key] === undefined ? [] : `${key} ${budget[key]}`)).join(", ") || "none"
  );
}
