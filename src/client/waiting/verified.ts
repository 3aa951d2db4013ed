/** Waits for the results of a requested comparison of copies. */
import type { DeploymentKey } from "../../api/deployments.ts";
import type { VerifyResponse } from "../../api/volumes.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { availableCopies, isActiveSlot } from "../../model/problems/copies-diagnosis.ts";
import type { DifferenceView } from "../../model/storage/verification.ts";
import type { DeploymentView } from "../../model/views.ts";
import type { MusterClient } from "../muster-client.ts";
import { poll, type WaitOptions } from "./wait.ts";

export interface VerifyResult {
  readonly replica: number;
  readonly result: "requested" | "equal" | "different" | "failed";
  readonly difference?: DifferenceView;
  readonly error?: string;
}

export function waitUntilVerified(
  client: Pick<MusterClient, "inspect">,
  key: DeploymentKey,
  { replicas, index }: VerifyResponse,
  options: WaitOptions,
): Promise<{ readonly view: DeploymentView; readonly results: readonly VerifyResult[] }> {
  const name = deploymentName(key);
  const next = `the comparison continues; muster inspect ${name} shows its result`;
  return poll({ name, lacks: "is still not verified", next }, options, async () => {
    const view = await client.inspect(key);
    // An earlier state would show the result of an earlier comparison.
    if (view.freshness.source !== "steward" || view.freshness.index < index)
      return { done: undefined, state: "no leader responds" };
    const results = replicas.map((replica) => resultOf(view, replica));
    const isDone = results.every(({ result }) => result !== "requested");
    return { done: isDone ? { view, results } : undefined, state: "comparing the copies" };
  });
}

function resultOf(view: DeploymentView, replica: number): VerifyResult {
  const failed = (error: string): VerifyResult => ({ replica, result: "failed", error });
  const slot = view.copies?.find((one) => one.replica === replica);
  if (slot === undefined) return failed("the volumes are no longer replicated");
  const { difference, verification: { isRequested, endedMs, error } = {} } = slot;
  if (isRequested === true) {
    const hasEnded = view.replicas.some((one) => one.replica === replica && one.phase === "completed");
    if (hasEnded || !isActiveSlot(view, replica)) return failed("the replica has stopped");
    return availableCopies(slot).length < 2
      ? failed("the replica no longer has two current copies")
      : { replica, result: "requested" };
  }
  if (endedMs === undefined) return failed("a user has chosen one of the copies");
  if (error !== undefined) return failed(error);
  return {
    replica,
    result: difference === undefined ? "equal" : "different",
    ...omitUndefined({ difference }),
  };
}
