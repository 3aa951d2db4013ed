/** The probe that tells a dead machine from a dead agent. */
import type { Address, ProbeOutcome } from "../../../ports/transport.ts";
import type { DialEvents } from "./dial.ts";

/** Dials all addresses at once, and returns the strongest sign of life. */
export function probeAddresses(
  dial: (address: Address, events: DialEvents) => () => void,
  addresses: readonly Address[],
  timeoutMs: number,
): Promise<ProbeOutcome> {
  return new Promise((resolve) => {
    let left = addresses.length;
    let isRefused = false;
    const accepted = new Set<Address>();
    const cancels: (() => void)[] = [];
    const end = (outcome: ProbeOutcome): void => {
      clearTimeout(timer);
      for (const cancel of cancels) cancel();
      resolve(outcome);
    };
    const verdict = (): ProbeOutcome => (accepted.size > 0 ? "accepted" : isRefused ? "refused" : "timeout");
    // Read any data that arrived while this process was stalled before judging the peer.
    const timer = setTimeout(() => setImmediate(() => end(verdict())), timeoutMs);
    for (const address of addresses)
      cancels.push(
        dial(address, {
          accepted: () => void accepted.add(address),
          refusedOnce: () => void (isRefused = true),
          connected: (connection) => {
            connection.close("a probe");
            end("answered");
          },
          failed: ({ kind }) => {
            left -= 1;
            accepted.delete(address);
            isRefused ||= kind === "refused";
            if (left === 0 && isRefused) end("refused");
          },
        }),
      );
  });
}
