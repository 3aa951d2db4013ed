/**
 * Hedged requests for lease renewals. An attempt that times out stays open while `callLeader` makes the next one,
 * because an overloaded leader may need longer than any attempt. A late grant is safe, since a lease counts from
 * its request.
 */
import { renewalTimeoutMs } from "../../../model/cohort/lease.ts";
import { withTimeout } from "../../turn/with-timeout.ts";
import { failedCall } from "./change-request.ts";
import type { Call, LeaderResponse, LeaderRoutePorts } from "./leader-route.ts";

export interface HedgedCall<T> {
  /** Makes an attempt, which also succeeds if an earlier attempt does. */
  readonly send: Call<T>;
  /** Waits for the open attempts, and returns the first successful result. */
  readonly lateResult: () => Promise<T | undefined>;
}

export function hedgedCall<T>({ clock, peers }: LeaderRoutePorts, call: Call<T>): HedgedCall<T> {
  const first = Promise.withResolvers<Extract<LeaderResponse<T>, { readonly kind: "done" }>>();
  const attempts: Promise<void>[] = [];
  return {
    send(node, timeoutMs) {
      const attempt = call(node, timeoutMs + renewalTimeoutMs).catch(failedCall);
      attempts.push(
        attempt.then((response) => (response.kind === "done" ? first.resolve(response) : undefined)),
      );
      const response = Promise.race([first.promise, attempt]);
      const timeoutError = (): Error => new Error("the node did not respond in time");
      return withTimeout(clock, timeoutMs + peers.leewayMs, response, timeoutError).catch(failedCall);
    },
    async lateResult() {
      const response = await Promise.race([first.promise, Promise.all(attempts).then(() => undefined)]);
      return response?.value;
    },
  };
}
